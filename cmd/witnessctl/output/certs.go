package output

import (
	"time"
)

// CertsResult is the output of the certs commands that write files.
type CertsResult struct {
	Identity string               `json:"identity,omitempty"`
	Serial   string               `json:"serial,omitempty"`
	Files    []string             `json:"files"`
	Expires  time.Time            `json:"expires,omitzero"`
	Revoked  []RevokedCertificate `json:"revoked,omitempty"`
	// Addresses are the DNS names and IP addresses for which a node's certificate is valid.
	Addresses []string `json:"addresses,omitempty"`
}

// RevokedCertificate is one result of certs revoke. Identity is empty if the CA directory has no certificate with that
// serial number.
type RevokedCertificate struct {
	Serial   string    `json:"serial"`
	Identity string    `json:"identity,omitempty"`
	Expires  time.Time `json:"expires,omitzero"`
}

// Certificate is an element of the output of certs show: a certificate, or an entry of a revocation list.
type Certificate struct {
	File     string    `json:"file"`
	Identity string    `json:"identity"`
	Serial   string    `json:"serial"`
	From     time.Time `json:"from,omitzero"`
	Expires  time.Time `json:"expires,omitzero"`
	Issuer   string    `json:"issuer"`
	// Authority is the key id of the issuing CA, or for a CA its own. It distinguishes two CAs with the same name.
	Authority string    `json:"authority,omitempty"`
	Revoked   time.Time `json:"revoked,omitzero"`
	Trouble   string    `json:"trouble,omitempty"`
	Addresses []string  `json:"addresses,omitempty"`
}
