# Three members: docker compose -f three.yaml up
x-variables: &variables
  ETCD_DATA_DIR: /var/lib/etcd/data
  ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
  ETCD_LISTEN_PEER_URLS: https://0.0.0.0:2380
  ETCD_INITIAL_CLUSTER: etcd1=https://etcd1:2380,etcd2=https://etcd2:2380,etcd3=https://etcd3:2380
  # The members admit only callers with the certificate that the service peer-cert creates.
  ETCD_PEER_CERT_FILE: /etc/sternpost/peer/cert.pem
  ETCD_PEER_KEY_FILE: /etc/sternpost/peer/key.pem
  ETCD_PEER_TRUSTED_CA_FILE: /etc/sternpost/peer/cert.pem
  # A member that has lost its volume replaces itself.
  ETCD_REJOIN: "true"
  # With a password, the store admits only users who log in.
  ETCD_ROOT_PASSWORD: ${ETCD_ROOT_PASSWORD:-}

x-image: &image
  # The name that `docker load` gives the image of packaging/build. The project publishes nothing under it.
  image: localhost/sternpost/etcd:3.7.5-sternpost.0.10.0
  pull_policy: never

x-member: &member
  <<: *image
  depends_on:
    peer-cert: {condition: service_completed_successfully}
  restart: unless-stopped
  # With the last upload of a backup, a stop can take longer than Docker's default of 10 s.
  stop_grace_period: 30s
  healthcheck:
    test: [CMD, sternpost, health]
    interval: 10s
    timeout: 6s
    start_period: 30s

services:
  peer-cert:
    <<: *image
    command: [sternpost, peer-cert, /etc/sternpost/peer, etcd1, etcd2, etcd3]
    network_mode: none
    volumes: ["peer:/etc/sternpost/peer"]
  etcd1:
    <<: *member
    environment:
      <<: *variables
      ETCD_NAME: etcd1
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://etcd1:2380
    ports: ["127.0.0.1:2379:2379"]
    volumes: ["data1:/var/lib/etcd", "peer:/etc/sternpost/peer:ro"]
  etcd2:
    <<: *member
    environment:
      <<: *variables
      ETCD_NAME: etcd2
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://etcd2:2380
    ports: ["127.0.0.1:22379:2379"]
    volumes: ["data2:/var/lib/etcd", "peer:/etc/sternpost/peer:ro"]
  etcd3:
    <<: *member
    environment:
      <<: *variables
      ETCD_NAME: etcd3
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: https://etcd3:2380
    ports: ["127.0.0.1:32379:2379"]
    volumes: ["data3:/var/lib/etcd", "peer:/etc/sternpost/peer:ro"]

volumes:
  data1:
  data2:
  data3:
  peer:
