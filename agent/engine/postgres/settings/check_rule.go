//go:build linux

package settings

import (
	"bytes"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
)

// maxRuleName is the length in bytes up to which every release of PostgreSQL reads a name in pg_hba.conf.
const maxRuleName = 250

// hostName matches what PostgreSQL takes for a host name or a keyword, and not for an address in a short form.
var hostName = regexp.MustCompile(`^[\w.-]*[g-wyzG-WYZ][\w.-]*$`)

// hasRule reports whether pg_hba.conf has a shared rule, which PostgreSQL has then accepted before.
func hasRule(text []byte, rule string) bool {
	return bytes.Contains(text, []byte("\n"+rule+" "+pgconf.SharedMark))
}

// checkRule predicts PostgreSQL's verdict on a rule that refusedRule has passed. It accepts only the usual forms, and
// leaves the rest unchecked.
func checkRule(rule string, ssl bool) verdict {
	fields, _ := splitRule(rule)
	var words []string
	for _, field := range fields {
		words = append(words, withoutQuotes(strings.Join(field, ",")))
	}
	method := 4 + slices.IndexFunc(words[4:], func(word string) bool { return !strings.ContainsAny(word, ".:") })
	kind := words[0]
	isCert := words[method] == "cert"
	options := words[method+1:]
	address := checkAddress(words[3:method])
	isUnusual := func(name string) bool {
		return len(name) > maxRuleName || strings.HasPrefix(withoutQuotes(name), "/") // a regular expression
	}
	switch {
	case address != verdict{}:
		return address
	case kind == "hostssl" && !ssl:
		return verdict{refused: "hostssl cannot match, because ssl is off"}
	case kind != "hostssl" && (isCert || len(options) > 0):
		return verdict{refused: "cert and clientcert need the type hostssl"}
	case isCert && slices.Contains(options, "clientcert=verify-ca"):
		return verdict{refused: "with the method cert, clientcert must be verify-full"}
	case kind == "hostgssenc" || strings.Contains(rule, `""`) || slices.ContainsFunc(slices.Concat(fields...), isUnusual):
		return verdict{unchecked: "PostgreSQL checks a rule of this form only when it is added"}
	}
	return verdict{}
}

// checkAddress checks the address of a rule, and its mask if that is a field of its own.
func checkAddress(words []string) verdict {
	host, length, hasLength := strings.Cut(words[0], "/")
	ip, err := netip.ParseAddr(host)
	isIP := err == nil && ip.Zone() == ""
	isName := hostName.MatchString(host)
	switch {
	case len(words) == 2:
		if mask, _ := netip.ParseAddr(words[1]); mask.Is4() != ip.Is4() {
			return verdict{refused: "the address and the mask are of different IP versions"}
		}
	case strings.Contains(words[0], ","):
		return verdict{refused: "it has several addresses; write a rule for each"}
	case isIP && !hasLength:
		return verdict{refused: "the address needs a mask, as in 10.0.0.0/8"}
	case isIP:
		if bits, err := strconv.Atoi(length); err != nil || bits < 0 || bits > ip.BitLen() {
			return verdict{refused: "the length of the mask is invalid"}
		}
	case isName && hasLength:
		return verdict{refused: "a host name cannot have a mask"}
	case !isName:
		return verdict{unchecked: "the address is not in a usual form, and PostgreSQL checks it only when it is added"}
	}
	return verdict{}
}
