package lab

import (
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/witnessd/witnessd/internal/identity/authority"
)

// RenewBadly replaces one of the machine's certificate files by one with a defect:
//   - server-only, client-only: the certificate lacks the other extended key usage
//   - expired, future: it is not valid today
//   - other-name, other-witness: it has another identity
//   - other-key: it does not match the key file
//   - other-ca: no peer trusts its issuer
//   - truncated: half of it is missing
//   - other-roots: the CA file holds only a CA that has issued nothing
func (s *Surroundings) RenewBadly(defect string) (undo func() error, err error) {
	path, bad, err := s.buildBadFile(defect)
	if err != nil {
		return nil, fmt.Errorf("renew the certificate of %s: %w", s.who.Name, err)
	}
	good, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	replace := func(text []byte) error {
		return errors.Join(os.WriteFile(path+".new", text, 0o600), os.Rename(path+".new", path))
	}
	return func() error { return replace(good) }, replace(bad)
}

func (s *Surroundings) buildBadFile(defect string) (path string, text []byte, err error) {
	const day = 24 * time.Hour
	files, now := s.fleet.certs.locateFiles(s.who), time.Now()
	own, errOwn := tls.LoadX509KeyPair(files.Cert, files.Key)
	issuer, errIssuer := tls.LoadX509KeyPair(s.fleet.certs.caFiles())
	otherKey, errKey := authority.NewKey()
	otherCA, errCA := authority.New(witnessName, now.Add(-day), 1000*day)
	if err := errors.Join(errOwn, errIssuer, errKey, errCA); err != nil {
		return "", nil, err
	}
	cert, key, who := own.Leaf, own.Leaf.PublicKey, s.who
	cert.NotAfter, who.Witness = cert.NotAfter.Add(day), witnessName
	switch defect {
	case "server-only":
		cert.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth}
	case "client-only":
		cert.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	case "expired":
		cert.NotAfter = now.Add(-time.Hour)
	case "future":
		cert.NotBefore = now.Add(day)
	case "other-name":
		who.Name += "-other"
	case "other-witness":
		who.Witness += "-other"
	case "other-key":
		key = otherKey.Public()
	case "other-ca":
		text, err = otherCA.Sign(key, who, now, 100*day)
		return files.Cert, text, err
	case "truncated":
		text, err = os.ReadFile(files.Cert)
		return files.Cert, text[:len(text)/2], err
	case "other-roots":
		return files.CA, otherCA.CertPEM(), nil
	default:
		return "", nil, fmt.Errorf("unknown defect %q", defect)
	}
	cert.URIs[0] = who.URI()
	raw, err := x509.CreateCertificate(rand.Reader, cert, issuer.Leaf, key, issuer.PrivateKey)
	return files.Cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: raw}), err
}
