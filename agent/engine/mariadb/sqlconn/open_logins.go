//go:build linux

package sqlconn

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
)

// openUsersSQL returns all accounts of the users that may have one without a password. Accounts for localhost are left
// out, because the gate connects no remote client from there.
const openUsersSQL = `set statement lock_wait_timeout = 1 for
	select user, host, priv, @@skip_name_resolve + 0 as skips_names
	from mysql.global_priv where host <> 'localhost' and user in (
		select distinct user from mysql.global_priv where host <> 'localhost' and (json_exists(priv, '$.auth_or')
			or coalesce(json_value(priv, '$.authentication_string'), '') = ''))`

// ListOpenLogins returns the accounts that need no password or certificate.
func (s *Session) ListOpenLogins(ctx context.Context) ([]engine.OpenLogin, error) {
	rows, err := s.Query(ctx, openUsersSQL)
	if err != nil {
		return nil, fmt.Errorf("read the accounts: %w", err)
	}
	return findOpenLogins(rows), nil
}

func findOpenLogins(accounts []Row) []engine.OpenLogin {
	var open []Row
	closed := map[string][]hostPattern{} // by user
	for _, account := range accounts {
		if isOpenAccount(account["priv"]) {
			open = append(open, account)
		} else {
			closed[account["user"]] = append(closed[account["user"]], hostPattern(account["host"]))
		}
	}
	var logins []engine.OpenLogin
	for _, account := range open {
		host := hostPattern(account["host"])
		others := closed[account["user"]]
		name := fmt.Sprintf("'%s'@'%s'", account["user"], host)
		byName := host.isByName() && account["skips_names"] != "1"
		mayMatch := func(source engine.Source) bool {
			return host.matchesAddress(source.Address) || (byName && source.MayBeNamed(host.matchesText))
		}
		isLent := func(source engine.Source, client netip.Addr) bool {
			if !mayMatch(source) {
				return false
			}
			restrictsOnlyClient := func(other hostPattern) bool {
				return other.matchesAddress(client) && !other.matchesAddress(source.Address)
			}
			return !host.matchesAddress(client) || slices.ContainsFunc(others, restrictsOnlyClient)
		}
		logins = append(logins, engine.OpenLogin{
			Name: "the account " + name, Remedy: "on the primary, set a password for it, or run DROP USER " + name,
			ByName: byName, MayMatch: mayMatch, IsLent: isLent,
		})
	}
	return logins
}

// authentication is one way to log in to an account.
type authentication struct {
	Plugin string `json:"plugin"`
	Secret string `json:"authentication_string"`
}

func (a authentication) isOpen() bool {
	return a.Secret == "" && slices.Contains([]string{"", "mysql_native_password", "mysql_old_password"}, a.Plugin)
}

// requireX509 is the ssl_type of REQUIRE X509.
const requireX509 = 2

// isOpenAccount reads the column priv of mysql.global_priv. An account that it cannot read counts as open.
func isOpenAccount(priv string) bool {
	var account struct {
		authentication

		Alternatives []authentication `json:"auth_or"`
		Locked       bool             `json:"account_locked"`
		IsRole       bool             `json:"is_role"`
		TLS          int              `json:"ssl_type"`
		Issuer       string           `json:"x509_issuer"`
		Subject      string           `json:"x509_subject"`
	}
	if json.Unmarshal([]byte(priv), &account) != nil {
		return true
	}
	needsCertificate := account.TLS == requireX509 || account.Issuer != "" || account.Subject != ""
	if account.Locked || account.IsRole || needsCertificate {
		return false
	}
	// An empty alternative stands for the account's main method.
	isOpen := func(a authentication) bool { return a.Plugin != "" && a.isOpen() }
	return account.isOpen() || slices.ContainsFunc(account.Alternatives, isOpen)
}

// hostPattern is the host of an account: ADDRESS/NETMASK, or an address or a name with the wildcards of LIKE.
type hostPattern string

// addressOnly matches the patterns that no host name can match. MariaDB ignores a name that begins like an address.
var addressOnly = regexp.MustCompile(`^%?$|^\d+\.|:`)

func (p hostPattern) isByName() bool { return !addressOnly.MatchString(string(p)) }

func (p hostPattern) matchesAddress(address netip.Addr) bool {
	base, mask, hasMask := strings.Cut(string(p), "/")
	if !hasMask {
		return p == "" || p.matchesText(address.String())
	}
	network := net.IPNet{IP: net.ParseIP(base), Mask: net.IPMask(net.ParseIP(mask).To4())}
	return network.Contains(address.AsSlice())
}

func (p hostPattern) matchesText(text string) bool {
	glob := strings.NewReplacer(`\_`, "_", `\%`, "%", "%", "*", "_", "?").Replace(strings.ToLower(string(p)))
	matches, _ := path.Match(glob, text) // A malformed pattern has characters that no address or name has.
	return matches
}
