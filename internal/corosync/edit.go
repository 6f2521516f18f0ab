package corosync

import (
	"slices"
	"strings"
)

// set gives a key a value, and adds any missing sections. An empty value removes the key.
func (f File) set(path, value string) File {
	if value == "" {
		return f.remove(path)
	}
	i := f.findLast(keyLine, path)
	if i < 0 {
		_, name := splitPath(path)
		return f.insert(line{text: name + ": " + value, kind: keyLine, path: path, value: value})
	}
	lines := slices.Clone(f.lines)
	l := &lines[i]
	end := len(strings.TrimRight(l.text, " \t\r\n"))
	l.text = l.text[:end-len(l.value)] + value + l.text[end:]
	l.value = value
	return File{lines}
}

// remove removes a key, or a section with everything in it.
func (f File) remove(path string) File {
	return File{slices.DeleteFunc(slices.Clone(f.lines), func(l line) bool {
		return l.path == path || strings.HasPrefix(l.path, path+".")
	})}
}

// insert adds lines with the same path to the end of their section, with the file's indentation and line ending.
func (f File) insert(added ...line) File {
	section, _ := splitPath(added[0].path)
	at := len(f.lines)
	indent := ""
	if section != "" {
		if f.findLast(closeLine, section) < 0 {
			_, name := splitPath(section)
			f = f.insert(line{text: name + " {", kind: openLine, path: section},
				line{text: "}", kind: closeLine, path: section})
		}
		at = f.findLast(closeLine, section)
		indent = f.lines[at].indent() + f.indentStep()
	}
	lines := slices.Clone(f.lines)
	ending := "\n"
	if at > 0 {
		switch previous := &lines[at-1].text; {
		case strings.HasSuffix(*previous, "\r\n"):
			ending = "\r\n"
		case !strings.HasSuffix(*previous, "\n"):
			*previous += "\n"
		}
	}
	for i := range added {
		added[i].text = indent + added[i].text + ending
	}
	return File{slices.Insert(lines, at, added...)}
}

// indentStep returns the indentation of the first indented line that is not a comment.
func (f File) indentStep() string {
	for _, l := range f.lines {
		if l.kind != commentLine && l.indent() != "" {
			return l.indent()
		}
	}
	return "\t"
}

func (l line) indent() string { return strings.TrimSuffix(l.text, strings.TrimLeft(l.text, " \t")) }

func splitPath(path string) (section, name string) {
	i := strings.LastIndexByte(path, '.')
	return path[:max(i, 0)], path[i+1:]
}

// Diff returns the lines that an edit removes (-) and adds (+), within their sections. It shows no other key, because
// the file may contain the cluster's secret. The result is empty if the files are equal.
func Diff(before, after File) string {
	type entry struct {
		mark string
		line
	}
	var entries []entry
	rest := after.lines
	take := func(n int) {
		for _, l := range rest[:n] {
			entries = append(entries, entry{"+ ", l})
		}
		rest = rest[n:]
	}
	for _, l := range before.lines {
		i := slices.Index(rest, l)
		if i < 0 {
			entries = append(entries, entry{"- ", l})
			continue
		}
		take(i)
		rest = rest[1:]
		switch last := len(entries) - 1; {
		case l.kind == closeLine && last >= 0 && entries[last].kind == openLine && entries[last].mark == "  ":
			entries = entries[:last] // a section without changes
		case l.kind == openLine, l.kind == closeLine:
			entries = append(entries, entry{"  ", l})
		}
	}
	take(len(rest))
	var b strings.Builder
	for _, e := range entries {
		b.WriteString(e.mark + strings.TrimRight(e.text, "\r\n") + "\n")
	}
	return b.String()
}
