package bundle

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// redacted stands for a value that was left out.
const redacted = "REDACTED"

// maxValues ends the expansion of nested YAML aliases.
const maxValues = 100_000

// Filter reduces what a bundle collects to what the allowlists name, and records what it has left out. It is safe for
// concurrent use.
type Filter struct {
	includeOutput bool

	api, request, config, agent, log allowlist
	settings, ownTexts               []string
	phrases, plainWords              *regexp.Regexp
	plainName, plainValue            *regexp.Regexp

	mu      sync.Mutex
	omitted map[string]bool   // by "owner.name"; true: includeOutput would have kept it
	phrased map[string]string // caches findPhrases: a fleet repeats few texts, and the search is slow
}

// NewFilter returns a filter. With includeOutput it keeps free text whole, whatever secrets that may quote.
func NewFilter(includeOutput bool) *Filter {
	return &Filter{
		includeOutput: includeOutput,

		api: parseAllowlist(apiAllowlist), request: parseAllowlist(requestAllowlist),
		config: parseAllowlist(configAllowlist), agent: parseAllowlist(agentAllowlist), log: parseAllowlist(logAllowlist),
		settings: strings.Fields(harmlessSettings), ownTexts: strings.Fields(codesWithOwnText),
		phrases:    regexp.MustCompile(strings.ReplaceAll(knownPhrases, "\n", "|")),
		plainWords: regexp.MustCompile(`^[A-Za-z][A-Za-z ,.;:'()/_-]*$`),
		plainName:  regexp.MustCompile(`^[\w.-]{1,64}$`),
		plainValue: regexp.MustCompile(`^[^@=\n]*$`),

		omitted: map[string]bool{}, phrased: map[string]string{},
	}
}

// Message filters a response of the API in place, so that every rendering of it is filtered too.
func (f *Filter) Message(m proto.Message) { f.filterMessage(m.ProtoReflect()) }

func (f *Filter) filterMessage(m protoreflect.Message) {
	if m.Descriptor().ParentFile().Package() == "google.protobuf" { // a time or a duration
		return
	}
	sibling := func(name string) string {
		if field := m.Descriptor().Fields().ByName(protoreflect.Name(name)); field != nil {
			return m.Get(field).String()
		}
		return ""
	}
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		name := string(m.Descriptor().Name()) + "." + string(field.Name())
		c := f.api[name]
		filter := func(v protoreflect.Value) protoreflect.Value {
			if field.Kind() == protoreflect.StringKind {
				return protoreflect.ValueOfString(f.filterString(name, c, v.String(), sibling))
			}
			if field.Message() != nil {
				f.filterMessage(v.Message())
			}
			return v
		}
		switch {
		case field.IsMap(), c != harmless && field.Kind() != protoreflect.StringKind:
			f.omit(name, false)
			m.Clear(field)
		case field.IsList():
			for i := range value.List().Len() {
				value.List().Set(i, filter(value.List().Get(i)))
			}
		default:
			m.Set(field, filter(value))
		}
		return true
	})
}

// filterString returns what may be kept of a value. sibling returns another value of the same message or line.
func (f *Filter) filterString(name string, c class, value string, sibling func(string) string) string {
	switch {
	case value == "", c == harmless, c == message && f.plainWords.MatchString(value):
		return value
	case c == text, c == message:
		return f.filterText(name, value)
	case c == detail:
		return f.filterDetail(name, value, sibling)
	case c == setting && slices.Contains(f.settings, strings.ToLower(sibling("name"))):
		return value
	case c == rule:
		return f.filterRule(name, value)
	case c == jsonText:
		return f.filterRequest(name, value)
	}
	return f.omit(name, false)
}

// filterText replaces free text with the known phrases in it. Where a quotation begins and ends cannot be told, least
// of all in what an earlier release has stored.
func (f *Filter) filterText(name, value string) string {
	if f.includeOutput {
		return value
	}
	if phrases := f.findPhrases(value); phrases != "" {
		return f.omit(name, true) + " (" + phrases + ")"
	}
	return f.omit(name, true)
}

func (f *Filter) findPhrases(value string) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	phrases, ok := f.phrased[value]
	if !ok {
		phrases = strings.Join(slices.Compact(f.phrases.FindAllString(value, 8)), ", ")
		f.phrased[value] = phrases
	}
	return phrases
}

// filterDetail filters the text that explains a code. Tables show only the text, so a reason's or a warning's code
// takes its place.
func (f *Filter) filterDetail(name, value string, sibling func(string) string) string {
	kind := sibling("kind")
	code := kind
	if kind == "" && !strings.HasPrefix(name, "log.") { // in a log line, "reason" may be an error
		code = sibling("reason") + sibling("code")
	}
	first, rest, more := strings.Cut(value, "; ")
	switch {
	case f.includeOutput, slices.Contains(f.ownTexts, code), code == "PROMOTED" && !more:
		return value
	case code == "PROMOTED": // a later clause may quote a warning
		return first + "; " + f.filterText(name, rest)
	case code == kind:
		return f.filterText(name, value)
	}
	return code + ": " + f.filterText(name, value)
}

// filterRule keeps the type, database, user, address and method. Options may hold an LDAP or RADIUS password.
func (f *Filter) filterRule(name, value string) string {
	words := strings.Fields(value)
	columns := 5
	if strings.HasPrefix(value, "local") {
		columns = 4
	}
	for i, word := range words {
		if i == columns || strings.ContainsAny(word, `=#"`) {
			return strings.Join(append(words[:i], f.omit(name, false)), " ")
		}
	}
	return value
}

func (f *Filter) filterRequest(name, value string) string {
	var request map[string]any
	in := json.NewDecoder(strings.NewReader(value))
	in.UseNumber()
	if in.Decode(&request) != nil { // a refused request is stored truncated
		return f.omit(name, false)
	}
	kept, err := f.filterDocument(f.request, "request", request)
	raw, errWrite := json.Marshal(kept)
	if err != nil || errWrite != nil {
		return f.omit(name, false)
	}
	return string(raw)
}

// filterDocument returns a filtered copy of decoded JSON or YAML, whose top-level keys are listed under root.
func (f *Filter) filterDocument(list allowlist, root string, doc any) (any, error) {
	w := documentWalk{Filter: f, list: list, isConfig: root == "config"}
	kept := w.filterValue(root, root, section, doc, nil)
	if w.values > maxValues {
		return nil, fmt.Errorf("it has too many values: more than %d", maxValues)
	}
	return kept, nil
}

type documentWalk struct {
	*Filter
	list     allowlist
	isConfig bool
	values   int
}

// filterValue filters the value of one key. If it is a section, its keys are listed under owner.
func (w *documentWalk) filterValue(name, owner string, c class, value any, sibling func(string) string) any {
	w.values++
	if w.values > maxValues || value == nil {
		return nil
	}
	switch v := value.(type) {
	case []any:
		kept := make([]any, len(v))
		for i := range v {
			kept[i] = w.filterValue(name, owner, c, v[i], sibling)
		}
		return kept
	case map[string]any:
		if c != section {
			return w.omit(name, false)
		}
		return w.filterSection(owner, v)
	}
	before := fmt.Sprint(value)
	// Nothing has validated the file, so it may have a connection string or a PEM key where an address or a path belongs.
	if w.isConfig && !w.plainValue.MatchString(before) {
		c = secret
	}
	if after := w.filterString(name, c, before, sibling); after != before {
		return after
	}
	return value
}

func (w *documentWalk) filterSection(owner string, values map[string]any) map[string]any {
	kept := map[string]any{}
	for key, value := range values {
		if !w.plainName.MatchString(key) { // such as PGPASSWORD=x, written without a colon
			kept[w.omit(owner+".*", false)] = nil
			continue
		}
		name := owner + "." + key
		below := key
		sibling := func(other string) string { return fmt.Sprint(values[other]) }
		c, listed := w.list[name]
		if wildcard, ok := w.list[owner+".*"]; ok && !listed {
			c = wildcard
			below = owner + ".*"
			sibling = func(string) string { return key }
		}
		kept[key] = w.filterValue(name, below, c, value, sibling)
	}
	return kept
}

// omit records that a value was left out, and returns its replacement.
func (f *Filter) omit(name string, onRequest bool) string {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.omitted[name] = f.omitted[name] || onRequest
	return redacted
}

// Describe states what was left out so far.
func (f *Filter) Describe() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	names := map[bool]string{}
	for _, name := range slices.Sorted(maps.Keys(f.omitted)) {
		names[f.omitted[name]] += "  " + name + "\n"
	}
	var b strings.Builder
	if f.includeOutput {
		b.WriteString("included on request, and may hold secrets: errors, the output of programs, and reasons\n")
	}
	if names[true] != "" {
		b.WriteString("left out, except for known phrases: text that may quote a program or a user " +
			"(--include-output keeps it)\n" + names[true])
	}
	if names[false] != "" {
		b.WriteString("left out: values that are not known to be harmless\n" + names[false])
	}
	return b.String()
}
