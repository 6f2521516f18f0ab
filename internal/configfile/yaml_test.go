package configfile_test

import (
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/configfile"
)

type values struct {
	Text    string            `yaml:"text"`
	Flag    bool              `yaml:"flag"`
	Days    int               `yaml:"days"`
	Timeout time.Duration     `yaml:"timeout"`
	List    []string          `yaml:"list"`
	Map     map[string]string `yaml:"map"`
	Items   []values          `yaml:"items"`
}

func TestValuesAreReadByTheirKeysType(t *testing.T) {
	for text, want := range map[string]values{
		"text: 007":                         {Text: "007"},
		"text: 1.10":                        {Text: "1.10"},
		"text: 0x1F":                        {Text: "0x1F"},
		"text: 1e3":                         {Text: "1e3"},
		"text: .inf":                        {Text: ".inf"},
		"text: no":                          {Text: "no"},
		"text: !!str 007":                   {Text: "007"},
		"text: !!binary aGk=":               {Text: "hi"},
		"list: [007, off, 1_000]":           {List: []string{"007", "off", "1_000"}},
		"map: {010: 0770, fsync: off}":      {Map: map[string]string{"010": "0770", "fsync": "off"}},
		"flag: yes":                         {Flag: true},
		"flag: ON":                          {Flag: true},
		`flag: "true"`:                      {Flag: true},
		"list: [a, ~, b]":                   {List: []string{"a", "", "b"}},
		"items: [~]":                        {Items: []values{{}}},
		"map: {a: }":                        {Map: map[string]string{"a": ""}},
		"items: [{text: &a 030, days: *a}]": {Items: []values{{Text: "030", Days: 30}}},
		"days: 030":                         {Days: 30},
		"days: 08":                          {Days: 8},
		"days: 0x10":                        {Days: 16},
		`days: "1_000"`:                     {Days: 1000},
		"days: 30.0":                        {Days: 30},
		"timeout: 1m30s":                    {Timeout: 90 * time.Second},
		"timeout: 0":                        {},
		"%YAML 1.2\n---\ndays: 1\n---":      {Days: 1},
		"text: &a 007\nlist: [*a]":          {Text: "007", List: []string{"007"}},
		"items:\n- &a {text: a, days: 1}\n- days: 2\n  <<: *a": {Items: []values{{Text: "a", Days: 1}, {Text: "a", Days: 2}}},
	} {
		var got values
		if err := configfile.DecodeYAML([]byte(text), &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q: got %+v, %v; want %+v", text, got, err, want)
		}
	}
	for text, want := range map[string]bool{"flag: no": false, "flag: Off": false, "flag:": true, "flag: ~": true} {
		got := values{Flag: true}
		if err := configfile.DecodeYAML([]byte(text), &got); err != nil || got.Flag != want {
			t.Errorf("%q over true: got %v, %v", text, got.Flag, err)
		}
	}
}

func TestErrorsNameLineKeyAndRemedy(t *testing.T) {
	const duration = " must be a duration with its unit (ms, s, m or h), not "
	for text, want := range map[string]string{
		"text: a\ntimeout: 30":       "[2:10] timeout" + duration + `"30": write 30s`,
		"items:\n  - timeout: 45 s":  "[2:14] items[0].timeout" + duration + `"45 s": write 45s`,
		"timeout: 5min":              "write 5m",
		"timeout: 200 ms":            "write 200ms",
		"timeout: 2d":                "write 48h",
		"timeout: soon":              "write 30s, for example",
		"flag: y":                    "[1:7] flag must be true or false",
		"text: a\ntext: b":           `[2:1] key "text" is already defined`,
		"text: !include a":           "[1:7] text has a tag",
		"text: 'a\u2028b'":           "[1:9] an invisible character (U+2028): remove it, or type the line again (in text)",
		"flag: perhaps":              "[1:7] flag must be true or false",
		"days: 1.5":                  "[1:7] days must be a whole number",
		"days: 99999999999999999999": "[1:7] days must be a whole number",
		"list: a":                    "[1:7] list must be a list",
		"text: [a]":                  "[1:7] text must be a single value",
		"map: a":                     "[1:6] map must be keys with values",
		"a line of a log":            "[1:1] the file must be keys with values",
		"7: a\ntext: b":              `[1:1] unknown field "7"`,
		"list: [*.example]":          "[1:8] the alias has no anchor",
		"items: &a [*a]":             "with aliases expanded",
		"text: a\n---\ntext: b":      "a second YAML document",
	} {
		if err := configfile.DecodeYAML([]byte(text), &values{}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", text, err, want)
		}
	}
}

func TestErrorsQuoteNoPassword(t *testing.T) {
	for _, value := range []string{
		"*s3cret", "!s3cret", "!s3cret x", "!!null s3cret", "!!binary s3cret", "[s3cret]", "{s3cret}", "@s3cret", "'s3cret",
		`"s3cret\q"`, "“s3cret”", "s3cret\xe9", "s3cret: x", "|s3cret", "%s3cret",
	} {
		err := configfile.DecodeYAML([]byte("map:\n  password: "+value), &values{})
		if err == nil || strings.Contains(err.Error(), "s3cret") || !strings.HasPrefix(err.Error(), "[2:") {
			t.Errorf("%q: got %v, want an error on line 2 without the value", value, err)
		}
	}
}

func TestKeyWithoutValueKeepsDefaultList(t *testing.T) {
	got := values{List: []string{"a"}}
	if err := configfile.DecodeYAML([]byte("list:"), &got); err != nil || len(got.List) != 1 {
		t.Errorf("got %+v, %v", got, err)
	}
}

func repeatNumbered(n int, format string) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, format, i, i+1)
	}
	return b.String()
}

// TestLimits counts allocated bytes, which bound both memory and work and do not depend on the machine's load.
func TestLimits(t *testing.T) {
	repeat := strings.Repeat
	for name, c := range map[string]struct{ text, want string }{
		"size":                {repeat("# a comment of some length\n", 40_000), "1 MiB"},
		"lines":               {repeat("#\n", 500_000), "EOF"},
		"brackets":            {"list: " + repeat("[", 40_000), "16 levels"},
		"a MiB of brackets":   {repeat("[", 1<<20), "16 levels"},
		"behind a quote":      {"list: ['a\n#', " + repeat("[", 1_000_000), "16 levels"},
		"dashes":              {repeat("- ", 40_000), "16 levels"},
		"explicit keys":       {repeat("? ", 40_000), "16 levels"},
		"keys on one line":    {repeat("a: ", 40_000), "[1:5] mapping values are not allowed"},
		"keys":                {"map:\n" + repeatNumbered(20_000, "  k%d: %d\n"), "1000 keys"},
		"keys in braces":      {"map: {" + repeatNumbered(20_000, "k%d: %d, ") + "}", "1000 keys"},
		"long key":            {repeat("k", 500_000) + ": [" + repeat("a, ", 10_000) + "]", "5000 items"},
		"a MiB of items":      {"[" + repeat("a,", 500_000) + "]", "100000 commas"},
		"directives":          {repeatNumbered(40_000, "%%TAG !%d! %d\n") + "---\ntext: a", "100 %TAG"},
		"items":               {"list: [" + repeat("a,", 90_000) + "]", "5000 items"},
		"values":              {"items:\n" + repeat("- list: [a, a, a]\n", 4000), "20000 keys and values"},
		"long list":           {"items: [" + repeat("{},", 19_000) + "]", "5000 items"},
		"reserved characters": {repeat("@ ", 500_000), "cannot start any token"},
		"merge signs":         {repeat("<<", 500_000), "must be keys with values"},
		"tabs":                {`text: "` + repeat("\t", 1_000_000) + `a"`, ""},
		"tags":                {"text: " + repeat("!a ", 40_000), "[1:10]"},
		"alias bomb": {
			"x: &a0 [a, a]\n" + repeatNumbered(30, "k%[2]d: &a%[2]d [*a%[1]d, *a%[1]d]\n"), "values, with aliases expanded",
		},
		"merge bomb": {
			"items:\n- &a0 {}\n" + repeatNumbered(30, "- &a%[2]d {<<: [*a%[1]d, *a%[1]d]}\n"), "values, with aliases expanded",
		},
		"aliases of a long text": {"list: [&a " + repeat("x", 500_000) + repeat(", *a", 900) + "]", "1 MiB, with aliases"},

		"allowed: comments":   {repeat("# -------- ok: [a] --\n", 45_000) + "text: a", ""},
		"allowed: keys":       {"items:\n" + repeat("- map:\n"+repeatNumbered(1000, "    k%d: %d\n"), 9), ""},
		"allowed: no values":  {"items:\n" + repeat("- text:\n", 4000), ""},
		"allowed: items":      {"list: [" + repeat("\ufffd, ", 4_900) + "a]", ""},
		"allowed: long text":  {"text: " + repeat("x ", 500_000), ""},
		"allowed: long block": {"text: |\n" + repeat("  a line of a block\n", 45_000), ""},
		"allowed: escapes":    {`text: "` + repeat(`\n \t`, 200_000) + `"`, ""},
	} {
		t.Run(name, func(t *testing.T) {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			err := configfile.DecodeYAML([]byte(c.text), &values{})
			runtime.ReadMemStats(&after)
			if got := fmt.Sprint(err); (err == nil) != (c.want == "") || !strings.Contains(got, c.want) || len(got) > 200 {
				t.Errorf("got %.300s, want %q", got, c.want)
			}
			if allocated := (after.TotalAlloc - before.TotalAlloc) >> 20; allocated > 100 {
				t.Errorf("allocated %d MiB", allocated)
			}
		})
	}
}

func TestReadRefusesLargeFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "disk.img")
	if err := os.WriteFile(path, make([]byte, configfile.MaxSize), 0o600); err != nil {
		t.Fatal(err)
	}
	if raw, err := configfile.Read(path); err != nil || len(raw) != configfile.MaxSize {
		t.Errorf("at the limit: %d bytes, %v", len(raw), err)
	}
	if err := os.Truncate(path, configfile.MaxSize+1); err != nil {
		t.Fatal(err)
	}
	if _, err := configfile.ReadSecret(path); err == nil || !strings.Contains(err.Error(), "disk.img is larger than the limit") {
		t.Errorf("above the limit: %v", err)
	}
}

func TestProblemsFitOnAScreen(t *testing.T) {
	problems := []string{"host (" + strings.Repeat("x", 100_000) + ") must be shorter"}
	got := configfile.JoinProblems(append(problems, strings.Fields(repeatNumbered(500, "%d-%d "))...)).Error()
	if len(got) > 1000 || !strings.Contains(got, "must be shorter; 0-1") || !strings.HasSuffix(got, "and 481 more") {
		t.Errorf("got %.2000s", got)
	}
}
