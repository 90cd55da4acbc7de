# docs/operate/security.md. The three members share their certificate files, so a step of a rotation reaches all at once.
# shellcheck shell=bash

# revocations [CERTIFICATE...]: writes crl.pem, signed by the CA that $signer names.
revocations() {
    local certificate ca=(openssl ca -config ca.cnf -cert "$signer.crt" -keyfile "$signer.key" -md sha256)
    printf '[ca]\ndefault_ca=own\n[own]\ndatabase=revoked\n' >ca.cnf
    : >revoked
    for certificate in "$@"; do "${ca[@]}" -revoke "$certificate"; done
    "${ca[@]}" -gencrl -crldays 1 -out crl.next
    mv crl.next crl.pem
}

# as_client NAME: calls a with the certificate NAME.crt.
as_client() {
    ETCDCTL_CERT=$1.crt ETCDCTL_KEY=$1.key etcdctl get any-key --command-timeout 1s
}

# Client TLS

make_certificates
block client-tls 2>single.log
etcdctl put colour red
refused curl --silent --cacert ca.crt https://10.0.0.1:2379/health
kill $! && wait $!

# Peer TLS

# A login must fit into etcdctl's two seconds on a busy machine too.
export ETCD_BCRYPT_COST=4
signer=ca
revocations
client_flags() {
    echo --name "$1" --data-dir "$1.data" --listen-client-urls "https://${ADDRESS[$1]}:2379" \
        --cert-file server.crt --key-file server.key --trusted-ca-file ca.crt --client-cert-auth --client-crl-file crl.pem
}

members=${PEER_URLS//https/http}
for name in a b c; do
    url=http://${ADDRESS[$name]}:2380
    # shellcheck disable=SC2046 # The flags are words.
    sternpost $(client_flags $name) --initial-cluster "$members" --listen-peer-urls "$url" --initial-advertise-peer-urls "$url" 2>$name.log &
    echo $! >$name.pid
done
healthy a b c
start_writer

for name in a b c; do
    block peer-url ID="$(etcdctl member list | awk -F ', ' -v name=$name '$3 == name { print $1 }')" HOST="${ADDRESS[$name]}"
    stop $name
    members=${members/$name=http/$name=https}
    block peer-flags FLAGS="$(client_flags $name) --initial-cluster $members" HOST="${ADDRESS[$name]}" 2>>$name.log
    echo $! >$name.pid
    healthy $name
    writer_goes_on
done
same "$(etcdctl member list | grep -c 'https://[0-9.]*:2380')" 3
openssl s_client -connect 10.0.0.1:2380 </dev/null 2>&1 | grep '^Acceptable client certificate CA names'

# Revoke a certificate

cp client.crt old-client.crt && cp client.key old-client.key
openssl req -x509 -key client.key -subj /CN=stolen -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -out stolen.crt
cp client.key stolen.key
as_client stolen
revocations stolen.crt
refused as_client stolen 2>/dev/null

# Rotate the CA

make_certificates new-
block trust-both
as_client new-client
as_client old-client

block replace
signer=new-ca
revocations
writer_goes_on

block trust-new
refused as_client old-client 2>/dev/null
# A restart opens new connections between the members.
stop b
start sternpost b
healthy a b c
block check 2>&1 | tee healthy
same "$(grep -c 'is healthy' healthy)" 3
writer_goes_on

# RBAC. The writer is the user of its certificate.

etcdctl role add writer
etcdctl role grant-permission writer readwrite /writer/ --prefix
etcdctl user add client --no-password
etcdctl user grant-role client writer
block rbac
same "$(etcdctl --user web:other-secret get /shop/colour --print-value-only)" red
refused etcdctl --user web:other-secret put /elsewhere red 2>/dev/null
refused etcdctl get /shop/colour 2>/dev/null
writer_goes_on
stop_writer
check_writes

# A lost root password

for name in a b c; do stop $name; done
mv a.data old.data
block lost-password OLD=old.data NEW=a.data
start sternpost a
healthy a
same "$(etcdctl get /shop/colour --print-value-only)" red
same "$(etcdctl user list)" ""
check_writes
