package bundle

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"io"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const redacted = "REDACTED"

// secretWords occur in the names of database settings that may hold a secret. So may any custom setting, whose name has
// a period.
const secretWords = `pass|pwd|secret|token|credential|_key|apikey|_auth|_command|conninfo|init_connect|init_slave`

func isSecretSetting(name string) bool {
	return slices.ContainsFunc(strings.Split(".|"+secretWords, "|"),
		func(word string) bool { return strings.Contains(strings.ToLower(name), word) })
}

// Where a secret or a row ends cannot be told after layers of quoting, so a marker takes the rest of its line.
const markers = `(?:` + secretWords + `)\w*[\\"']* ?=` + // an assignment
	`|(?:password|passwd|secret|token|_command|conninfo)[\\"']*(?::| (?:is |changed to )?\\*["'])` +
	`|\w\.\w+ = |(?:parameter|setting) \\*"\w+\.\w+\\*"|"value\\*":` + // a custom setting, an audited request
	`|--(?:password|token|secret) |identified (?:by|via|with) |authorization: |bearer ` +
	`|(?:detail|statement|context|query): |duplicate (?:entry|key value)|failing row|key \(|invalid input ` + // rows
	`|insert into |values ?\(|value: ` +
	`|kind\W+(?:hook_|campaign_failed).*?: ` + // a node has logged an event with the output of a script
	`|exit status \d+: |hook (?:done|failed).*?detail[\\"]*[=:]` // the output of a program follows

// shapes are the secrets that can be recognized by themselves.
const shapes = `-----BEGIN [A-Z ]*PRIVATE KEY-----(?s:.*?)(?:-----END [A-Z ]*-----|\z)` +
	`|(?:wt1\.|whsec_|AGE-SECRET-KEY-|SCRAM-SHA-256\$|(?i:https?)://|://[^\s/@]*:[^\s]*@)[^\s"]+`

// redactor removes secrets from text and from JSON.
type redactor struct {
	known           *strings.Replacer
	markers, shapes *regexp.Regexp
	cache           map[string]string // a fleet's JSON repeats few strings, and the patterns are slow
}

func newRedactor(secrets []string) *redactor {
	// The longest first, or a secret that begins with another would keep its end.
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) })
	var pairs []string
	for _, s := range secrets {
		logged := strconv.Quote(s)
		pairs = append(pairs, s, redacted, logged[1:len(logged)-1], redacted)
	}
	return &redactor{
		known: strings.NewReplacer(pairs...), cache: map[string]string{},
		markers: regexp.MustCompile(`(?i)((?:` + markers + `) *)\S.*`), shapes: regexp.MustCompile(shapes),
	}
}

func (r *redactor) redactFile(name string, content []byte) ([]byte, error) {
	if path.Ext(name) == ".json" {
		return r.redactJSON(content)
	}
	return []byte(r.redactText(string(content))), nil
}

func (r *redactor) redactText(text string) string {
	clean, ok := r.cache[text]
	if !ok {
		// Known secrets go last: one such as "password" would destroy a marker.
		clean = r.known.Replace(r.markers.ReplaceAllString(r.shapes.ReplaceAllString(text, redacted), "${1}"+redacted))
		r.cache[text] = clean
	}
	return clean
}

// redactJSON redacts a sequence of documents, and keeps them valid.
func (r *redactor) redactJSON(content []byte) ([]byte, error) {
	var b bytes.Buffer
	in, out := json.NewDecoder(bytes.NewReader(content)), json.NewEncoder(&b)
	in.UseNumber()
	out.SetIndent("", "  ")
	for {
		var doc any
		err := in.Decode(&doc)
		if errors.Is(err, io.EOF) {
			return b.Bytes(), nil
		}
		if err != nil || out.Encode(r.redactValue(doc, false)) != nil {
			return nil, errors.New("it is not valid JSON, so its secrets cannot be found")
		}
	}
}

// redactValue redacts in place. Below a hook or a script, "detail" is its output, which may be anything.
func (r *redactor) redactValue(value any, inScript bool) any {
	switch v := value.(type) {
	case string:
		return r.redactText(v)
	case []any:
		for i := range v {
			v[i] = r.redactValue(v[i], inScript)
		}
	case map[string]any:
		text := func(key string) string {
			s, _ := v[key].(string)
			return s
		}
		if text("value") != "" && isSecretSetting(text("name")) {
			v["value"] = redacted
		}
		if inScript = inScript || text("command") != "" || text("program") != ""; inScript && text("detail") != "" {
			v["detail"] = redacted
		}
		quotesOutput := strings.HasPrefix(text("kind"), "HOOK_") || text("kind") == "CAMPAIGN_FAILED"
		if before, _, ok := strings.Cut(text("cause"), ": "); ok && quotesOutput {
			v["cause"] = before + ": " + redacted
		}
		for key := range v {
			v[key] = r.redactValue(v[key], inScript)
		}
	}
	return value
}
