package identity

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"

	"github.com/witnessd/witnessd/internal/configfile"
)

// maxListsSize is the size limit of the file of revocation lists, in bytes: room for 300,000 serial numbers.
const maxListsSize = 16 << 20

// errRevoked means that a certificate is on its CA's CRL.
var errRevoked = errors.New("the certificate was revoked")

// revoked holds the active CRLs, keyed by their SHA-256.
type revoked map[[sha256.Size]byte]*revocations

// revocations is the CRL of one CA.
type revocations struct {
	*x509.RevocationList
	serials map[string]bool
}

// readCRLs loads the revocation lists. An error blocks neither a start nor a new certificate: the readable lists
// apply together with all former ones, so that a failed copy cannot undo a revocation.
//
// An expired CRL still applies, because a stale list is better than stopping every primary. A CRL from an
// untrusted CA is ignored.
func (f Files) readCRLs(signers []*x509.Certificate, former revoked) (revoked, error) {
	path := f.listsPath()
	raw, err := configfile.ReadAtMost(path, maxListsSize)
	if f.Revoked == "" && len(former) == 0 && errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	next := revoked{}
	if err == nil {
		next, err = parseRevoked(raw, signers)
	}
	if err == nil {
		err = checkNoCRLLost(former, next, signers)
	}
	switch {
	case err == nil:
		return next, nil
	case len(former) > 0:
		maps.Copy(next, former)
		return next, fmt.Errorf("list of revoked certificates %s: %w; the previous list remains in use", path, err)
	default:
		return next, fmt.Errorf("list of revoked certificates %s: %w; there is no earlier list, so revoked certificates "+
			"are LET IN until it is fixed", path, err)
	}
}

// listsPath returns the CRL file. It has a default, so that an urgent revocation needs no configuration change.
func (f Files) listsPath() string {
	return cmp.Or(f.Revoked, filepath.Join(filepath.Dir(f.CA), "revoked.crl"))
}

// parseRevoked returns the valid CRLs in a file, and an error for the invalid ones.
func parseRevoked(raw []byte, signers []*x509.Certificate) (revoked, error) {
	all, err := decodePEM(raw)
	faults := []error{err}
	lists := revoked{}
	for _, b := range all {
		if b.Type != "X509 CRL" {
			faults = append(faults, fmt.Errorf("it holds a PEM block %s, but must contain only X509 CRL blocks", b.Type))
			continue
		}
		list, err := x509.ParseRevocationList(b.Bytes)
		if err == nil {
			err = checkCRLSignature(list, signers)
		}
		if err != nil {
			faults = append(faults, err)
			continue
		}
		r := &revocations{list, map[string]bool{}}
		for _, entry := range list.RevokedCertificateEntries {
			r.serials[string(entry.SerialNumber.Bytes())] = true
		}
		lists[sha256.Sum256(b.Bytes)] = r
	}
	return lists, errors.Join(faults...)
}

// checkCRLSignature fails if a CRL names a known CA that did not sign it.
func checkCRLSignature(list *x509.RevocationList, signers []*x509.Certificate) error {
	var bad error
	for _, a := range signers {
		if !namesIssuer(list, a) {
			continue
		}
		err := list.CheckSignatureFrom(a)
		if err == nil {
			return nil
		}
		bad = fmt.Errorf("the list of %q is not signed by it: %w", list.Issuer, err)
	}
	return bad
}

// namesIssuer reports whether a CRL names a as its issuer. A CA's successor often has the same name but another
// key.
func namesIssuer(list *x509.RevocationList, a *x509.Certificate) bool {
	return bytes.Equal(list.RawIssuer, a.RawSubject) && (len(list.AuthorityKeyId) == 0 || len(a.SubjectKeyId) == 0 ||
		bytes.Equal(list.AuthorityKeyId, a.SubjectKeyId))
}

// checkNoCRLLost fails if the CRL of a trusted CA has disappeared, as when another CA's file was copied over it.
func checkNoCRLLost(former, next revoked, signers []*x509.Certificate) error {
	for _, a := range signers {
		of := func(lists revoked) bool {
			return slices.ContainsFunc(slices.Collect(maps.Values(lists)), func(r *revocations) bool {
				return namesIssuer(r.RevocationList, a)
			})
		}
		if of(former) && !of(next) {
			return fmt.Errorf("the list of %q (key %x) is gone from it, and that CA is still trusted: concatenate the "+
				"lists of all CAs in the file", a.Subject, a.SubjectKeyId)
		}
	}
	return nil
}

// revokesAny reports whether a certificate of the chain is on the CRL of its issuer, which must be in the chain
// or in signers.
func (r revoked) revokesAny(path, signers []*x509.Certificate) bool {
	for _, c := range path {
		for _, list := range r {
			if list.serials[string(c.SerialNumber.Bytes())] && bytes.Equal(list.RawIssuer, c.RawIssuer) &&
				slices.ContainsFunc(slices.Concat(path, signers), func(a *x509.Certificate) bool {
					return namesIssuer(list.RevocationList, a) && list.CheckSignatureFrom(a) == nil
				}) {
				return true
			}
		}
	}
	return false
}
