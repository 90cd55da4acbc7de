// This file checks jwt tokens of every signing method: each server accepts the other's tokens, and both refuse forged ones.
package main

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"sternpost/tests/ecosystem/etcd/servers"
)

// The line end belongs to the secret.
var secret = []byte("a secret of the judge\n")

// tokenFlag writes the key files. Methods of 256 bits get PKCS #1 or SEC 1, the others PKCS #8; those of 384 bits get no public key.
func tokenFlag(dir, method string, key any) string {
	option := func(name string, content []byte) string {
		path := filepath.Join(dir, method+name)
		must(0, os.WriteFile(path, content, 0o600))
		return "," + name + "=" + path
	}
	flag := "--auth-token=jwt,ttl=1h,sign-method=" + method
	signer, asymmetric := key.(crypto.Signer)
	if !asymmetric {
		return flag + option("priv-key", key.([]byte))
	}
	private := &pem.Block{Type: "PRIVATE KEY", Bytes: must(x509.MarshalPKCS8PrivateKey(key))}
	switch method {
	case "RS256", "PS256":
		private = &pem.Block{Type: "RSA PRIVATE KEY", Bytes: x509.MarshalPKCS1PrivateKey(key.(*rsa.PrivateKey))}
	case "ES256":
		private = &pem.Block{Type: "EC PRIVATE KEY", Bytes: must(x509.MarshalECPrivateKey(key.(*ecdsa.PrivateKey)))}
	}
	if !strings.HasSuffix(method, "384") {
		flag += option("pub-key", pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: must(x509.MarshalPKIXPublicKey(signer.Public()))}))
	}
	return flag + option("priv-key", pem.EncodeToMemory(private))
}

func signedTokens(t *tally) {
	dir := must(servers.Scratch())
	defer os.RemoveAll(dir)
	rsaKey := must(rsa.GenerateKey(rand.Reader, 2048))
	onCurve := func(curve elliptic.Curve) any { return must(ecdsa.GenerateKey(curve, rand.Reader)) }
	_, edKey, err := ed25519.GenerateKey(rand.Reader)
	var group sync.WaitGroup
	for method, key := range map[string]any{
		"HS256": secret, "HS384": secret, "HS512": secret, "RS256": rsaKey, "RS384": rsaKey, "RS512": rsaKey,
		"PS256": rsaKey, "PS384": rsaKey, "PS512": rsaKey, "ES256": onCurve(elliptic.P256()), "ES384": onCurve(elliptic.P384()),
		"ES512": onCurve(elliptic.P521()), "EdDSA": must(edKey, err),
	} {
		group.Go(func() {
			withPair(t, "-only tokens ("+method+")", []string{tokenFlag(dir, method, key)}, func(p *pair) { p.exchangeTokens(method, key) })
		})
	}
	group.Wait()
}

func (p *pair) exchangeTokens(method string, key any) {
	login := object{"name": "root", "password": "secret"}
	p.succeed(nil, "UserAdd", login)
	p.succeed(nil, "UserGrantRole", object{"user": "root", "role": "root"})
	p.succeed(nil, "AuthEnable", object{})
	try := func(what, token, want string) {
		c := call{method: "Put", via: overGRPC, body: `{"key":"YQ=="}`, who: &credential{user: what, tokens: [2]string{token, token}}}
		p.expect(c, refusal(p.compare(c)[etcd]), want)
	}
	var contents [2]object
	claims := jwt.MapClaims{}
	for i, token := range issued("root", p.succeed(nil, "Authenticate", login)).tokens {
		try(fmt.Sprint("a token of ", p.sides[i].Kind), token, "")
		try("a cut signature", token[:max(0, len(token)-4)], badToken)
		claims = jwt.MapClaims{}
		if parsed, _, err := jwt.NewParser().ParseUnverified(token, claims); err == nil {
			shown := object(maps.Clone(claims))
			shown["exp"] = time.Until(time.Unix(int64(at[float64](shown, "exp")), 0)).Round(10 * time.Minute).String()
			// Sternpost alone ties a token to its password.
			if _, tied := shown["login"]; tied != (p.sides[i].Kind == servers.Sternpost) {
				shown["login"] = fmt.Sprint("present at ", p.sides[i].Kind, ": ", tied)
			} else {
				delete(shown, "login")
			}
			contents[i] = object{"header": parsed.Header, "claims": shown}
		}
	}
	p.judge(call{method: "content of a token"}, contents)
	sign := func(method string, key any, changes jwt.MapClaims) string {
		changed := maps.Clone(claims)
		maps.Copy(changed, changes)
		return must(jwt.NewWithClaims(jwt.GetSigningMethod(method), changed).SignedString(key))
	}
	try("another issuer with the key", sign(method, key, jwt.MapClaims{"iss": "judge"}), "")
	try("expired", sign(method, key, jwt.MapClaims{"exp": time.Now().Unix() - 5}), badToken)
	try("not yet valid", sign(method, key, jwt.MapClaims{"nbf": time.Now().Unix() + 600}), badToken)
	try("an old revision", sign(method, key, jwt.MapClaims{"revision": 1}), oldToken)
	try("no name", sign(method, key, jwt.MapClaims{"username": nil}), badToken)
	try("no revision", sign(method, key, jwt.MapClaims{"revision": nil}), badToken)
	try("no signature", sign("none", jwt.UnsafeAllowNoneSignatureType, nil), badToken)
	try("another key", sign("HS256", []byte("another"), nil), badToken)
	if sibling := map[string]string{"HS256": "HS512", "RS256": "PS256", "PS512": "PS256"}[method]; sibling != "" {
		try("another method", sign(sibling, key, nil), badToken)
	}
}
