//go:build linux

package settings

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgconf"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// refusedRule returns why a rule from the witness is refused, or "". A rule must require a credential that this server
// verifies itself.
func refusedRule(rule string) string {
	fields, err := splitRule(rule)
	if err != nil {
		return err.Error()
	}
	var words []string
	for _, field := range fields {
		words = append(words, withoutQuotes(strings.Join(field, ",")))
	}
	kinds := []string{"host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc"}
	if len(words) < 5 || !slices.Contains(kinds, words[0]) {
		return "it is not a pg_hba.conf rule for network connections: TYPE DATABASE " +
			"USER ADDRESS METHOD, with a type of " + strings.Join(kinds, ", ")
	}
	// A name loses its special meaning only if it begins with a quote.
	if slices.ContainsFunc(slices.Concat(fields...), func(name string) bool { return name[0] == '@' }) {
		return "a name that begins with @ stands for a file"
	}
	isReplication := func(name string) bool { return name[0] != '"' && withoutQuotes(name) == "replication" }
	if slices.ContainsFunc(fields[1], isReplication) {
		return "replication rules are set on each host: see witness-agent doctor"
	}
	rest := words[4:]
	if net.ParseIP(words[3]) != nil && net.ParseIP(words[4]) != nil { // address and mask
		rest = words[5:]
	}
	if len(rest) == 0 {
		return "it names no method"
	}
	const use = "; use scram-sha-256, md5 or cert"
	switch rest[0] {
	case "scram-sha-256", "md5", "cert":
	case "reject":
		return "it would come after each host's own rules, where it rejects no client"
	case "trust", "ident", "peer", "gss", "sspi", "pam", "bsd", "ldap", "radius", "oauth":
		return "method " + rest[0] + " accepts clients without a password or certificate that the server checks itself" + use
	case "password":
		return "method password sends the password in clear text" + use
	default:
		return "unknown method " + rest[0] + use
	}
	for _, option := range rest[1:] {
		if option != "clientcert=verify-ca" && option != "clientcert=verify-full" {
			return "option " + option + " is for each host's own pg_hba.conf"
		}
	}
	return ""
}

func withoutQuotes(name string) string { return strings.ReplaceAll(name, `"`, "") }

// firstRuleName matches the first name of a rule. Its field continues only if a comma follows at once; PostgreSQL
// treats other commas as spaces.
var firstRuleName = regexp.MustCompile(`^[ \t,]*((?:"[^"]*"|[^ \t,"#])+)(,?)`)

// splitRule returns the names in each field of a rule, with their quotes. It rejects syntax that a shared rule may not
// use.
func splitRule(rule string) (fields [][]string, err error) {
	if strings.HasSuffix(rule, `\`) {
		return nil, errors.New("it ends with a backslash, which would join it with the next line")
	}
	continues := false
	for m := firstRuleName.FindStringSubmatch(rule); m != nil; m = firstRuleName.FindStringSubmatch(rule) {
		if !continues {
			fields = append(fields, nil)
		}
		fields[len(fields)-1] = append(fields[len(fields)-1], m[1])
		rule = rule[len(m[0]):]
		continues = m[2] != ""
	}
	switch rest := strings.TrimLeft(rule, " \t,"); {
	case rest == "":
		return fields, nil
	case rest[0] == '#':
		return nil, errors.New("it has a comment")
	}
	return nil, errors.New("unterminated quote")
}

// withRules returns pg_hba.conf with its shared rules replaced. All other bytes are preserved.
func withRules(text []byte, rules []string) ([]byte, error) {
	end := "\n"
	if first, _, _ := bytes.Cut(text, []byte("\n")); bytes.HasSuffix(first, []byte("\r")) {
		end = "\r\n"
	}
	var kept []byte
	for line := range bytes.Lines(text) {
		if !bytes.HasSuffix(bytes.TrimRight(line, "\r\n"), []byte(pgconf.SharedMark)) {
			kept = append(kept, line...)
		}
	}
	if len(rules) == 0 {
		return kept, nil
	}
	if len(kept) > 0 && kept[len(kept)-1] != '\n' {
		kept = append(kept, end...)
	}
	if before := bytes.TrimRight(kept, "\r\n"); bytes.HasSuffix(before, []byte(`\`)) && len(kept)-len(before) <= len(end) {
		return nil, errors.New("its last line ends with a backslash, which joins it with the next; remove the backslash")
	}
	for _, rule := range rules {
		if strings.ContainsFunc(rule, func(c rune) bool { return c >= utf8.RuneSelf }) && !utf8.Valid(text) {
			return nil, fmt.Errorf("it is not encoded in UTF-8, and %q contains non-ASCII characters", rule)
		}
		kept = append(kept, rule+" "+pgconf.SharedMark+end...)
	}
	return kept, nil
}

// applyRules writes the shared rules to pg_hba.conf. If they are invalid here, it restores the file and returns why.
func (s *Applier) applyRules(ask sqlconn.BoundQueryFunc, rules []string) (changed bool, why string, err error) {
	file, err := sqlconn.Column(ask("select current_setting('hba_file')"))
	if err != nil {
		return false, "", err
	}
	name := file[0]
	s.Inst.HBALock.Lock()
	defer s.Inst.HBALock.Unlock()
	text, err := os.ReadFile(name)
	if err != nil {
		return false, "", fmt.Errorf("read pg_hba.conf: %w", err)
	}
	next, err := withRules(text, rules)
	if err != nil {
		return false, name + ": " + err.Error(), nil // A refusal, which is reported to the operator.
	}
	if bytes.Equal(next, text) {
		return false, "", nil
	}
	if err := dbuser.Rewrite(name, next, s.Inst.User); err != nil {
		return false, err.Error(), nil
	}
	if why, err = sharedRuleError(ask, bytes.Count(next, []byte(pgconf.SharedMark)), next); why != "" || err != nil {
		err = errors.Join(err, dbuser.Rewrite(name, text, s.Inst.User))
	}
	return true, why, err
}

// sharedRuleError returns PostgreSQL's error for a shared rule in the new, not yet loaded pg_hba.conf, or "".
func sharedRuleError(ask sqlconn.BoundQueryFunc, want int, text []byte) (string, error) {
	rows, err := ask("select line_number, coalesce(error, '') from pg_hba_file_rules")
	read := 0
	for _, row := range rows {
		line := lineOf(text, row.Text(0))
		if !strings.HasSuffix(line, pgconf.SharedMark) {
			continue
		}
		if reported := row.Text(1); reported != "" {
			rule := strings.TrimSpace(strings.TrimSuffix(line, pgconf.SharedMark))
			return fmt.Sprintf("pg_hba.conf rule %q: PostgreSQL says: %s", rule, reported), nil
		}
		read++
	}
	if err == nil && read < want {
		return "PostgreSQL does not read the end of its pg_hba.conf", nil
	}
	return "", err
}

func lineOf(text []byte, number string) string {
	n := 0
	for line := range bytes.Lines(text) {
		n++
		if fmt.Sprint(n) == number {
			return string(bytes.TrimRight(line, "\r\n"))
		}
	}
	return ""
}

// shadowedRules lists shared rules that never apply because an earlier rule always matches first. An earlier
// rule with the same authentication has the intended effect, and is not reported.
func shadowedRules(ask sqlconn.BoundQueryFunc) ([]string, error) {
	rows, err := ask(`select type, array_to_string(database, ','), array_to_string(user_name, ','), coalesce(address, ''),
		coalesce(netmask, ''), auth_method, line_number, coalesce(array_to_string(options, ' '), '')
		from pg_hba_file_rules where error is null and type <> 'local'`)
	if err != nil {
		return nil, err
	}
	file, err := sqlconn.Column(ask("select current_setting('hba_file')"))
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(file[0])
	if err != nil {
		return nil, fmt.Errorf("read pg_hba.conf: %w", err)
	}
	var list []string
	var before []pgconf.HBARule
	var lines, options []string
	for _, row := range rows {
		rule := pgconf.HBARule{Kind: row.Text(0), Databases: strings.Split(row.Text(1), ","),
			Users:   strings.Split(row.Text(2), ","),
			Address: row.Text(3), Mask: row.Text(4), Method: row.Text(5)}
		if line := lineOf(text, row.Text(6)); strings.HasSuffix(line, pgconf.SharedMark) {
			i := slices.IndexFunc(before, func(b pgconf.HBARule) bool { return b.Includes(rule) })
			if i >= 0 && (before[i].Method != rule.Method || options[i] != row.Text(7)) {
				list = append(list, fmt.Sprintf("pg_hba.conf rule %q: line %s of %s matches first, with method %s",
					strings.TrimSpace(strings.TrimSuffix(line, pgconf.SharedMark)), lines[i], file[0], before[i].Method))
			}
		}
		before = append(before, rule)
		lines = append(lines, row.Text(6))
		options = append(options, row.Text(7))
	}
	return list, nil
}
