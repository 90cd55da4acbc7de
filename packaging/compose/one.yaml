# One node: docker compose -f one.yaml up
services:
  etcd:
    # The name that `docker load` gives the image of packaging/build. The project publishes nothing under it.
    image: localhost/sternpost/etcd:3.7.5-sternpost.0.10.0
    pull_policy: never
    restart: unless-stopped
    # With the last upload of a backup, a stop can take longer than Docker's default of 10 s.
    stop_grace_period: 30s
    environment:
      ETCD_DATA_DIR: /var/lib/etcd/data
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd:2379
      # With a password, the store admits only users who log in.
      ETCD_ROOT_PASSWORD: ${ETCD_ROOT_PASSWORD:-}
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["data:/var/lib/etcd"]
    healthcheck:
      test: [CMD, sternpost, health]
      interval: 10s
      timeout: 6s
      start_period: 30s

volumes:
  data:
