package engine

// CertificateStatus is the result of a node's latest check of its own certificate.
type CertificateStatus struct {
	// Problem says why other nodes reject the certificate that is in use. It is empty if they should accept it.
	Problem string `json:"problem,omitempty"`
	// Refused says why the node rejected the certificate files that are now on disk, and kept its previous certificate.
	// The node would also fail to restart with those files.
	Refused string `json:"refused,omitempty"`

	// AuthorityFrom and AuthorityUntil are the validity period of the certificate's authority, in Unix seconds. With
	// intermediate authorities, they describe the one that expires first.
	AuthorityFrom  int64 `json:"authority_from,omitempty"`
	AuthorityUntil int64 `json:"authority_until,omitempty"`

	// Chain and Trusts hold certificate fingerprints, computed from the subject and public key. Chain lists the node's
	// certificate and the authorities that issued it. Trusts lists the authorities that the node trusts. Node A accepts
	// node B's certificate if A's Trusts and B's Chain have an entry in common. Trusts is empty unless Config.TLS is
	// from certs.Files.
	Chain  []string `json:"chain,omitempty"`
	Trusts []string `json:"trusts,omitempty"`
}

// ReloadCertificate checks immediately for a renewed certificate in Config.TLS; see certs.Files. The node also does
// this once a second. The error says why the renewal was refused, or why the certificate in use is invalid. Without
// TLS, ReloadCertificate does nothing.
func (n *Node) ReloadCertificate() error { return n.certificate.Reload() }
