package pgconf

import (
	"slices"
	"strings"
)

// TLSFile is the name of the file with which the agent turns TLS on. It lies beside the agent's certificate.
const TLSFile = "witness-agent-tls.conf"

// TLSText returns the content of TLSFile. It clears the settings that had no effect while ssl was off, and that could
// keep the server from starting now.
func TLSText(certificateFile, keyFile string) string {
	return "# Written by witness-agent, which withdraws this file when the server's own configuration has ssl = on.\n" +
		Format([]Setting{
			{"ssl", "on"}, {"ssl_cert_file", certificateFile}, {"ssl_key_file", keyFile},
			{"ssl_ca_file", ""}, {"ssl_crl_file", ""}, {"ssl_crl_dir", ""}, {"ssl_dh_params_file", ""},
			{"ssl_max_protocol_version", ""},
		})
}

// IsOn reports whether PostgreSQL takes the value of a boolean setting for true.
func IsOn(value string) bool {
	return slices.Contains([]string{"on", "1", "t", "tr", "tru", "true", "y", "ye", "yes"}, strings.ToLower(value))
}
