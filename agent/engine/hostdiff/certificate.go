package hostdiff

// An agent gives a server without a certificate an automatic one. That serves clients which only require TLS, but not
// those which verify the certificate. Two servers that both offer TLS are therefore compared by who issued it.

const ownCertificate, automaticCertificate = "your certificate", "an automatic certificate"

// Certificate stands in for the setting that names a server's certificate, whose path may differ. isOwn means that the
// administrator has provided the certificate.
func Certificate(isOwn bool) Setting {
	if isOwn {
		return Setting{Value: ownCertificate}
	}
	return Setting{Value: automaticCertificate}
}

// CertificateRule is the rule for a setting from [Certificate]. It must precede the rule that exempts the path.
func CertificateRule(name string) Rule {
	return Critical(name, PrimaryIs(ownCertificate), "clients that verify the certificate could not connect")
}
