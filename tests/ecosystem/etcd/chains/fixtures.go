// Reads the chains that real tools have made.
package main

import (
	"crypto"
	"crypto/tls"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"sync"
)

var fixtures = flag.String("fixtures", "../../support/certificates", "the folder with the files of real tools")

func pair(stem string) *tls.Certificate {
	loaded := must(tls.LoadX509KeyPair(stem+".crt", stem+".key"))
	return &loaded
}

// rsaKey is stored, because a new one takes long and follows no seed.
var rsaKey = sync.OnceValue(func() crypto.Signer {
	return pair(filepath.Join(*fixtures, "openssl-pss")).PrivateKey.(crypto.Signer)
})

func ofRealTools() (chains []*chain) {
	trusted := must(os.ReadFile(filepath.Join(*fixtures, "ca.crt")))
	for _, key := range must(filepath.Glob(filepath.Join(*fixtures, "*.key"))) {
		stem := strings.TrimSuffix(key, ".key")
		chains = append(chains, &chain{number: -1, trusted: trusted, host: "127.0.0.1", shown: pair(stem), notes: []string{stem}})
	}
	return chains
}
