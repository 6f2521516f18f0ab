package authority

import (
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
)

// Limits of a DNS name (RFC 1035).
const (
	maxDNSName  = 253
	maxDNSLabel = 63
)

// ParseAddress returns a DNS name or IP address in the form that a certificate holds. A port is accepted and dropped,
// because certificates have none. Wildcards are refused: they would let a node's key stand in for other machines.
func ParseAddress(address string) (string, error) {
	host := address
	if h, port, err := net.SplitHostPort(address); err == nil && strings.Trim(port, "0123456789") == "" {
		host = h
	}
	if ip, err := netip.ParseAddr(strings.Trim(host, "[]")); err == nil {
		if ip.IsUnspecified() {
			return "", fmt.Errorf("address %q is not one that clients can connect to", address)
		}
		return ip.WithZone("").Unmap().String(), nil
	}
	host = strings.TrimSuffix(host, ".")
	if !isDNSName(host) {
		return "", fmt.Errorf("address %q is neither a DNS name nor an IP address", address)
	}
	return strings.ToLower(host), nil
}

func isDNSName(name string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"
	return len(name) <= maxDNSName && !slices.ContainsFunc(strings.Split(name, "."), func(label string) bool {
		return label == "" || len(label) > maxDNSLabel || label[0] == '-' || strings.Trim(label, allowed) != ""
	})
}

// Addresses returns the DNS names and IP addresses for which a certificate is valid.
func Addresses(cert *x509.Certificate) []string {
	all := slices.Clone(cert.DNSNames)
	for _, ip := range cert.IPAddresses {
		all = append(all, ip.String())
	}
	return all
}

// addAddresses adds a node's name and addresses to a certificate template, each once.
func addAddresses(template *x509.Certificate, name string, addresses []string) error {
	if _, err := ParseAddress(name); err == nil { // a node's name need not be a valid DNS name
		addresses = append([]string{name}, addresses...)
	}
	for _, address := range addresses {
		host, err := ParseAddress(address)
		if err != nil {
			return err
		}
		if slices.Contains(Addresses(template), host) {
			continue
		}
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	return nil
}
