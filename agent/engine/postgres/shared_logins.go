//go:build linux

package postgres

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/witnessd/witnessd/agent/engine/internal/owner"
)

// Login rules for both hosts stand at the end of pg_hba.conf, each with a mark. PostgreSQL goes by the first rule that
// fits, so a host's own rules count before them, and nobody is shut out by them: not the agent either.

// sharedMark ends each line of pg_hba.conf that was set for both hosts.
const sharedMark = "# witness: for both hosts, by witnessctl pair configure"

// refusedLogin says why a rule is not taken from the witness; empty: it is. A rule lets somebody in with a proof that
// this server checks itself, and with nothing less.
func refusedLogin(rule string) string {
	words, err := hbaWords(rule)
	if err != nil {
		return err.Error()
	}
	kinds := []string{"host", "hostssl", "hostnossl", "hostgssenc", "hostnogssenc"}
	if len(words) < 5 || !slices.Contains(kinds, words[0]) {
		return "it is no line of pg_hba.conf for connections over the network: TYPE DATABASE USER ADDRESS METHOD, with a " +
			"type of " + strings.Join(kinds, ", ")
	}
	if slices.ContainsFunc(words, func(w string) bool { return strings.Contains(w, "@") }) {
		return "a name with @ stands for a file"
	}
	if slices.Contains(strings.Split(words[1], ","), "replication") {
		return "replication rules are set on each host: see witness-agent doctor"
	}
	rest := words[4:]
	if net.ParseIP(words[3]) != nil && net.ParseIP(words[4]) != nil { // address and mask
		rest = words[5:]
	}
	if len(rest) == 0 {
		return "it names no method"
	}
	switch rest[0] {
	case "scram-sha-256", "md5", "cert":
	case "reject":
		return "it would come after each host's own rules, where it rejects no client"
	default:
		return "method " + rest[0] + " lets in without a password or certificate that the server checks itself; use " +
			"scram-sha-256, md5 or cert"
	}
	for _, option := range rest[1:] {
		if option != "clientcert=verify-ca" && option != "clientcert=verify-full" {
			return "option " + option + " is for each host's own pg_hba.conf"
		}
	}
	return ""
}

// hbaWords takes a line apart as PostgreSQL does, as far as it may be for both hosts: quotes stay in the words.
func hbaWords(rule string) (words []string, err error) {
	word, quoted := "", false
	for _, c := range rule {
		switch {
		case c == '"':
			quoted = !quoted
			word += string(c)
		case c == '#' && !quoted:
			return nil, errors.New("it has a comment")
		case c == '\\':
			return nil, errors.New("it has a backslash, which may join it with the next line")
		case (c == ' ' || c == '\t') && !quoted:
			if word != "" {
				words = append(words, word)
			}
			word = ""
		default:
			word += string(c)
		}
	}
	if quoted {
		return nil, errors.New("a quote has no end")
	}
	if word != "" {
		words = append(words, word)
	}
	return words, nil
}

// withLogins is a pg_hba.conf with these rules for both hosts and no others. All else stays as it is, byte by byte.
func withLogins(text []byte, rules []string) ([]byte, error) {
	end := "\n"
	if first, _, _ := bytes.Cut(text, []byte("\n")); bytes.HasSuffix(first, []byte("\r")) {
		end = "\r\n"
	}
	var kept []byte
	for line := range bytes.Lines(text) {
		if !bytes.HasSuffix(bytes.TrimRight(line, "\r\n"), []byte(sharedMark)) {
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
		return nil, errors.New("its last line ends with a backslash, which joins it with the next: take that away")
	}
	for _, rule := range rules {
		if strings.ContainsFunc(rule, func(c rune) bool { return c >= utf8.RuneSelf }) && !utf8.Valid(text) {
			return nil, fmt.Errorf("it is not written in UTF-8, and %q has other letters than ASCII", rule)
		}
		kept = append(kept, rule+" "+sharedMark+end...)
	}
	return kept, nil
}

// takeLogins says why the rules cannot be in force here. Then the file is as it was.
func (s *sharing) takeLogins(ask asks, rules []string) (changed bool, why string, err error) {
	file, err := column(ask("select current_setting('hba_file')"))
	if err != nil {
		return false, "", err
	}
	name := file[0]
	s.engine.compared.hbaFile.Lock()
	defer s.engine.compared.hbaFile.Unlock()
	text, err := os.ReadFile(name)
	if err != nil {
		return false, "", fmt.Errorf("read pg_hba.conf: %w", err)
	}
	next, err := withLogins(text, rules)
	if err != nil {
		return false, name + ": " + err.Error(), nil // A refusal, which is reported to the operator.
	}
	if bytes.Equal(next, text) {
		return false, "", nil
	}
	if err := owner.Rewrite(name, next, s.engine.user); err != nil {
		return false, err.Error(), nil
	}
	if why, err = unreadLogins(ask, bytes.Count(next, []byte(sharedMark)), next); why != "" || err != nil {
		err = errors.Join(err, owner.Rewrite(name, text, s.engine.user))
	}
	return true, why, err
}

// unreadLogins says what PostgreSQL does not understand of its new pg_hba.conf, which it has not put in force yet.
func unreadLogins(ask asks, want int, text []byte) (string, error) {
	rows, err := ask("select line_number, coalesce(error, '') from pg_hba_file_rules")
	read := 0
	for _, row := range rows {
		line := lineOf(text, row.text(0))
		if !strings.HasSuffix(line, sharedMark) {
			continue
		}
		if said := row.text(1); said != "" {
			rule := strings.TrimSpace(strings.TrimSuffix(line, sharedMark))
			return fmt.Sprintf("pg_hba.conf rule %q: PostgreSQL says: %s", rule, said), nil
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
		if n++; fmt.Sprint(n) == number {
			return string(bytes.TrimRight(line, "\r\n"))
		}
	}
	return ""
}

// shadowedLogins names rules for both hosts that never count, because an earlier one fits whenever they do.
// An earlier rule that authenticates in the same way has the intended effect, and is not reported.
func shadowedLogins(ask asks) ([]string, error) {
	rows, err := ask(`select type, array_to_string(database, ','), array_to_string(user_name, ','), coalesce(address, ''),
		coalesce(netmask, ''), auth_method, line_number, coalesce(array_to_string(options, ' '), '')
		from pg_hba_file_rules where error is null and type <> 'local'`)
	if err != nil {
		return nil, err
	}
	file, err := column(ask("select current_setting('hba_file')"))
	if err != nil {
		return nil, err
	}
	text, err := os.ReadFile(file[0])
	if err != nil {
		return nil, fmt.Errorf("read pg_hba.conf: %w", err)
	}
	var list []string
	var before []hbaRule
	var lines, options []string
	for _, row := range rows {
		rule := hbaRule{kind: row.text(0), databases: strings.Split(row.text(1), ","), users: strings.Split(row.text(2), ","),
			address: row.text(3), mask: row.text(4), method: row.text(5)}
		if line := lineOf(text, row.text(6)); strings.HasSuffix(line, sharedMark) {
			i := slices.IndexFunc(before, func(b hbaRule) bool { return b.includes(rule) })
			if i >= 0 && (before[i].method != rule.method || options[i] != row.text(7)) {
				list = append(list, fmt.Sprintf("pg_hba.conf rule %q: line %s of %s fits before it, with method %s",
					strings.TrimSpace(strings.TrimSuffix(line, sharedMark)), lines[i], file[0], before[i].method))
			}
		}
		before, lines, options = append(before, rule), append(lines, row.text(6)), append(options, row.text(7))
	}
	return list, nil
}

// includes says whether a rule fits whenever another does, as far as that is certain.
func (r hbaRule) includes(other hbaRule) bool {
	all := func(mine, theirs []string) bool {
		return slices.Contains(mine, "all") ||
			!slices.ContainsFunc(theirs, func(name string) bool { return !slices.Contains(mine, name) })
	}
	if r.kind != "host" && r.kind != other.kind || !all(r.databases, other.databases) || !all(r.users, other.users) {
		return false
	}
	if r.address == "all" || r.address == other.address && r.mask == other.mask {
		return true
	}
	ip, mask := net.ParseIP(other.address), net.ParseIP(other.mask)
	mine := net.ParseIP(r.mask)
	if ip == nil || mask == nil || mine == nil {
		return false
	}
	fits, known := r.covers(ip)
	return fits && known && bytes.Compare(mine, mask) <= 0
}
