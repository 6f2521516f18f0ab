package bundle

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// attribute is one key and value of a log line.
type attribute struct {
	key, value string
	raw        string // the value as it was written
}

// filterJournal filters the output of journalctl for the unit of a program. That includes lines of systemd, and of the
// processes that the program has started.
func (f *Filter) filterJournal(program string, journal []byte) []byte {
	prefix := regexp.MustCompile(`^(\d{4}-\d\d-\d\dT[\d:.+-]+ [\w.-]+ )([^\s\[]+)(\[\d+\])?: `)
	var b bytes.Buffer
	for line := range strings.Lines(string(journal)) {
		line := strings.TrimRight(line, "\r\n")
		sender := program
		if m := prefix.FindStringSubmatch(line); m != nil {
			line = line[len(m[0]):]
			sender = m[2]
			if sender != program && sender != "systemd" {
				m[2] = f.filterText("journal.sender", sender)
			}
			b.WriteString(m[1] + m[2] + m[3] + ": ")
		}
		kept := ""
		ours := false
		if sender == program {
			kept, ours = f.filterLogLine(line)
		}
		if !ours && strings.TrimSpace(line) != "" {
			kept = f.filterText("journal.other_lines", strings.TrimSpace(line))
		}
		b.WriteString(kept + "\n")
	}
	return b.Bytes()
}

// filterLogLine filters a line in either format of package slog, and reports whether it is one.
func (f *Filter) filterLogLine(line string) (string, bool) {
	isJSON := strings.HasPrefix(line, "{")
	parse := parseTextLine
	if isJSON {
		parse = parseJSONLine
	}
	attrs := parse(line)
	if len(attrs) < 3 || attrs[0].key != "time" || attrs[1].key != "level" || attrs[2].key != "msg" {
		return "", false
	}
	sibling := func(key string) string {
		if i := slices.IndexFunc(attrs, func(a attribute) bool { return a.key == key }); i >= 0 {
			return attrs[i].value
		}
		return ""
	}
	var parts []string
	for _, a := range attrs {
		if !f.plainName.MatchString(a.key) {
			return "", false
		}
		if kept := f.filterString("log."+a.key, f.log["log."+a.key], a.value, sibling); kept != a.value {
			a.raw = strconv.Quote(kept) // printable ASCII, so it is valid JSON too
		}
		if isJSON {
			parts = append(parts, `"`+a.key+`":`+a.raw)
		} else {
			parts = append(parts, a.key+"="+a.raw)
		}
	}
	if isJSON {
		return "{" + strings.Join(parts, ",") + "}", true
	}
	return strings.Join(parts, " "), true
}

// parseTextLine returns nil unless the whole line consists of key=value.
func parseTextLine(line string) (attrs []attribute) {
	for line != "" {
		key, rest, ok := strings.Cut(line, "=")
		if !ok {
			return nil
		}
		a := attribute{key: key}
		if strings.HasPrefix(rest, `"`) {
			var err error
			a.raw, err = strconv.QuotedPrefix(rest)
			if err != nil {
				return nil
			}
			a.value, _ = strconv.Unquote(a.raw) // QuotedPrefix has checked it
		} else {
			a.raw, _, _ = strings.Cut(rest, " ")
			a.value = a.raw
		}
		attrs = append(attrs, a)
		line = strings.TrimPrefix(rest[len(a.raw):], " ")
	}
	return attrs
}

// parseJSONLine returns the members of an object in their order, or nil.
func parseJSONLine(line string) (attrs []attribute) {
	in := json.NewDecoder(strings.NewReader(line))
	if _, err := in.Token(); err != nil || !json.Valid([]byte(line)) {
		return nil
	}
	for in.More() {
		var raw json.RawMessage
		token, err := in.Token()
		key, ok := token.(string)
		if err != nil || !ok || in.Decode(&raw) != nil {
			return nil
		}
		a := attribute{key: key, raw: string(raw)}
		if json.Unmarshal(raw, &a.value) != nil {
			a.value = a.raw
		}
		attrs = append(attrs, a)
	}
	return attrs
}
