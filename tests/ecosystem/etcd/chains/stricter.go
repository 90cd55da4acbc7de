// The kinds of chains that Go accepts and Sternpost may refuse.
package main

// A kind is a part of the first cell of its row in docs/reference/etcd-compatibility.md.
type kind string

const (
	caAsEndEntity   kind = "a CA certificate as a client or server certificate"
	issuedVersion1  kind = "a trusted certificate of version 1 or 2 that another has issued"
	directoryName   kind = "a subject or `dirName` that violates"
	subtreeDistance kind = "a name constraint with a `minimum` or `maximum`"
	subdomain       kind = "a URI or email address at `a.example.org`"
	incomparable    kind = "a constrained name that cannot be compared"
	hostBits        kind = "an IP address below a permitted range with host bits"
	mapsAnyPolicy   kind = "a policy mapping from or to `anyPolicy`"
	malformed       kind = "an extension or URI that is malformed"
	beyondLimits    kind = "a chain beyond the libraries' limits"
)

var allKinds = []kind{
	caAsEndEntity, issuedVersion1, directoryName, subtreeDistance, subdomain, incomparable, hostBits, mapsAnyPolicy, malformed, beyondLimits,
}
