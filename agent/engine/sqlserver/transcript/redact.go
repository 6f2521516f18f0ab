package transcript

import (
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// redactor removes secrets: the registered ones, and any value in a position where T-SQL takes a password or a
// private key, in case a statement did not declare it.
type redactor struct {
	secrets  *strings.Replacer
	argument *regexp.Regexp
	source   *regexp.Regexp
}

func newRedactor(secrets []string) redactor {
	// Longest first, so that a secret that contains another is hidden whole.
	secrets = slices.SortedFunc(slices.Values(secrets), func(a, b string) int { return len(b) - len(a) })
	var pairs []string
	for _, secret := range secrets {
		pairs = append(pairs, secret, tsql.Hidden)
	}
	return redactor{
		secrets: strings.NewReplacer(pairs...),
		argument: regexp.MustCompile(
			`(?i)((?:PASSWORD|SECRET)\s*=\s*|PRIVATE\s+KEY\s*\(\s*BINARY\s*=\s*)(?:N?'(?:[^']|'')*'|0x[0-9a-f]+)`),
		source: regexp.MustCompile(`(?i)CERTPRIVATEKEY|password_?hash`),
	}
}

func (r redactor) redactText(text string) string {
	return r.argument.ReplaceAllString(r.secrets.Replace(text), "${1}"+tsql.Hidden)
}

// redactEntry returns a copy without secrets. Every value returned by a statement that reads key material is hidden.
func (r redactor) redactEntry(e Entry) Entry {
	readsKeys := r.source.MatchString(e.Text)
	e.Text = r.redactText(e.Text)
	e.Params = slices.Clone(e.Params)
	for n, param := range e.Params {
		e.Params[n] = r.redactText(param)
	}
	if e.Error != nil {
		e.Error = &Error{Numbers: e.Error.Numbers, Message: r.redactText(e.Error.Message)}
	}
	e.Results = slices.Clone(e.Results)
	for n, result := range e.Results {
		rows := make([][]*string, len(result.Rows))
		for m, row := range result.Rows {
			rows[m] = make([]*string, len(row))
			for c, value := range row {
				switch {
				case value == nil:
				case readsKeys:
					rows[m][c] = new(tsql.Hidden)
				default:
					rows[m][c] = new(r.secrets.Replace(*value))
				}
			}
		}
		e.Results[n].Rows = rows
	}
	return e
}
