// Package deploy embeds the annotated configurations and systemd units, so that the programs can print them or
// fill them in without a checkout.
package deploy

import (
	"embed" // The files below.
	"fmt"
	"strings"
)

// The embedded files.
var (
	//go:embed config/witnessd.yaml
	NodeConfig string
	//go:embed config/witness-agent.yaml
	AgentConfig string
	//go:embed config/witness-agent-mariadb.yaml
	MariaDBConfig string
	//go:embed config/witness-agent-sqlserver.yaml
	SQLServerConfig string
	//go:embed systemd/witnessd.service
	NodeUnit string
	//go:embed systemd/witness-agent.service
	AgentUnit string
	//go:embed haproxy/haproxy.cfg
	HAProxyConfig string
	//go:embed ansible/files/inspect.sh
	InspectScript string

	//go:embed config/witness-agent-*.yaml
	agentExamples embed.FS
)

// AgentExample returns config/witness-agent-SECTION.yaml, or "" if that engine section has no file of its own.
func AgentExample(section string) string {
	text, _ := agentExamples.ReadFile("config/witness-agent-" + section + ".yaml") // It fails only for a missing file.
	return string(text)
}

// Fill replaces values in an annotated configuration and preserves its comments. Keys are dotted paths such as
// "tls.cert", and values are YAML. In a list, the first item that has the key is changed.
func Fill(text string, values map[string]string) (string, error) {
	lines := strings.Split(text, "\n")
	for path, value := range values {
		var err error
		if lines, err = fillKey(lines, path, value); err != nil {
			return "", err
		}
	}
	return strings.Join(lines, "\n"), nil
}

func fillKey(lines []string, path, value string) ([]string, error) {
	from := 0
	to := len(lines)
	for rest := path; ; {
		key, below, section := strings.Cut(rest, ".")
		at := findKey(lines, from, to, key)
		if at < 0 {
			return nil, fmt.Errorf("the annotated configuration has no %s", path)
		}
		from = at + 1
		to = endOfKey(lines, at, to)
		if section {
			rest = below
			continue
		}
		head, old, _ := strings.Cut(lines[at], ":")
		if _, comment, ok := strings.Cut(old, " #"); ok {
			value += " #" + comment
		}
		if !strings.HasPrefix(value, "\n") {
			value = " " + value
		}
		filled := append(strings.Split(head+":"+value, "\n"), lines[to:]...)
		return append(lines[:at:at], filled...), nil
	}
}

// keyColumn returns the column of a line's key, after any list dash, or -1 if the line has no key.
func keyColumn(line string) int {
	key := strings.TrimLeft(line, " ")
	if key == "" || key[0] == '#' {
		return -1
	}
	return len(line) - len(strings.TrimPrefix(key, "- "))
}

// findKey returns the line of a top-level key within lines[from:to], or -1.
func findKey(lines []string, from, to int, key string) int {
	outermost := -1
	for n := from; n < to; n++ {
		column := keyColumn(lines[n])
		if outermost < 0 {
			outermost = column
		}
		if column >= 0 && column == outermost && strings.HasPrefix(lines[n][column:], key+":") {
			return n
		}
	}
	return -1
}

// endOfKey returns the index after the last line that belongs to the key at line at.
func endOfKey(lines []string, at, limit int) int {
	last := at
	for n := at + 1; n < limit; n++ {
		switch column := keyColumn(lines[n]); {
		case column > keyColumn(lines[at]):
			last = n
		case column >= 0:
			return last + 1
		}
	}
	return last + 1
}
