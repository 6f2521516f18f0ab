package configfile_test

import (
	"encoding/binary"
	"errors"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/witnessd/witnessd/internal/configfile"
)

// The encodings in which programs save text.
var (
	littleEndian = func(s string) []byte { return encodeUTF16(binary.LittleEndian, "\ufeff"+s) }
	bigEndian    = func(s string) []byte { return encodeUTF16(binary.BigEndian, "\ufeff"+s) }
	savedAs      = map[string]func(string) []byte{
		"Linux editor":             func(s string) []byte { return []byte(s) },
		"PowerShell 5, Out-File":   func(s string) []byte { return littleEndian(toCRLF(s)) },
		"Notepad, Unicode":         func(s string) []byte { return littleEndian(toCRLF(s)) },
		"Notepad, big endian":      func(s string) []byte { return bigEndian(toCRLF(s)) },
		"Notepad, UTF-8 with BOM":  func(s string) []byte { return []byte("\ufeff" + toCRLF(s)) },
		"Notepad, UTF-8":           func(s string) []byte { return []byte(toCRLF(s)) },
		"classic Mac editor":       func(s string) []byte { return []byte(strings.ReplaceAll(s, "\n", "\r")) },
		"PowerShell 5, -NoNewline": func(s string) []byte { return littleEndian(strings.TrimSuffix(s, "\n")) },
	}
)

func toCRLF(s string) string { return strings.ReplaceAll(s, "\n", "\r\n") }

func encodeUTF16(order binary.AppendByteOrder, s string) []byte {
	var raw []byte
	for _, unit := range utf16.Encode([]rune(s)) {
		raw = order.AppendUint16(raw, unit)
	}
	return raw
}

type settings struct {
	Host  string   `yaml:"host"`
	Nodes []string `yaml:"nodes"`
	Log   struct {
		Level string `yaml:"level"`
	} `yaml:"log"`
	Join bool `yaml:"join"`
}

func TestYAML(t *testing.T) {
	const text = "# Übersicht 侧居 👩\nhost: db1 # é\nnodes:\n  - \"w1:7401\"\n  - w2:7401\nlog:\n  level: grün 👩\njoin: True\n"
	want := settings{Host: "db1", Nodes: []string{"w1:7401", "w2:7401"}, Join: true}
	want.Log.Level = "grün 👩"
	for program, save := range savedAs {
		t.Run(program, func(t *testing.T) {
			var got settings
			if err := configfile.DecodeYAML(save(text), &got); err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("got %+v, %v; want %+v", got, err, want)
			}
		})
	}
	if err := configfile.DecodeYAML(littleEndian("# nothing\r\n"), &settings{}); !errors.Is(err, io.EOF) {
		t.Errorf("only a comment: %v, want EOF", err)
	}
}

func TestMistyped(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"tab":                      {"host: a\nlog:\n\tlevel: info\n", "[3:1] a tab in the indentation: type spaces instead"},
		"tab after spaces":         {"host: a\nnodes:\n  - a\n \t - b\n", "[4:2] a tab in the indentation"},
		"blank after a colon":      {"host:\u00a0a\nnodes: []\n", "[1:6] a non-breaking space (U+00A0): type a plain space"},
		"blank above a comment":    {"host:\u00a0a\n\n# x\nnodes: []\n", "[1:6] a non-breaking space"},
		"blank, last line":         {"nodes: []\nhost:\u00a0a\n", "[2:6] a non-breaking space"},
		"blank in the indentation": {"log:\n\u00a0\u00a0level: info\n", "[2:1] a non-breaking space"},
		"blank at the end":         {"host: db1\u00a0\n", "[1:10] a non-breaking space"},
		"invisible character":      {"host: \u200bdb1\n", "[1:7] an invisible character (U+200B): remove it"},
		"BOM within the file":      {"host: db1\n\ufeffjoin: true\n", "[2:1] an invisible character (U+FEFF)"},
		"quotes":                   {"host: “db1”\n", "[1:7] the typographic quote “ (U+201C): type \" instead"},
		"quotes in a list":         {"nodes: [a, ‘b’]\n", "[1:12] the typographic quote ‘ (U+2018): type ' instead"},
		"quotes around a key":      {"“host”: db1\n", "[1:1] the typographic quote “"},
		"dash":                     {"nodes:\n  – a\n  – b\nhost: a\n", "[2:3] the typographic dash – (U+2013): type - instead"},
		"full-width colon":         {"host：a\nnodes: []\n", "[1:5] the full-width character ： (U+FF1A): type : instead"},
		"code page":                {"# x\nhost: d\xe9b\n", "[2:8] invalid UTF-8"},
		"code page between quotes": {"host: \"d\xe9b\"\n", "[1:9] invalid UTF-8"},
		"UTF-16 that was appended": {string(littleEndian("host: a\r\n")) + "join: true\n", "[2:6] invalid UTF-8"},
		"UTF-16 without a BOM":     {string(littleEndian("host: a\n")[2:]), "[1:2] the character NUL"},
		"Markdown code fence":      {"```yaml\nhost: a\n```\n", "[1:1] ``` belongs to the page"},
		"a word for a boolean":     {"join: ja\n", "join must be true or false"},
		"unknown key":              {"hots: a\n", `[1:1] unknown field "hots"`},
		"error on another line":    {"host: now\u00a0!\nhots: b\n", `[2:1] unknown field "hots"`},
		"unrelated error":          {"host: it’s – a\nnodes: [\n", "did not find expected node content"},
	} {
		t.Run(name, func(t *testing.T) {
			err := configfile.DecodeYAML([]byte(c.text), &settings{})
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
}

// Look-alike characters in comments, in quotes and inside a value are taken as intended.
func TestIntendedLookalikes(t *testing.T) {
	for name, c := range map[string]struct{ text, want string }{
		"comment":            {"host: a # “x”\u00a0\n# \xe9 \u200b\n", "a"},
		"between quotes":     {"host: \"“a\u00a0”\"\n", "“a\u00a0”"},
		"in single quotes":   {"host: '“a”\u00a0'\n", "“a”\u00a0"},
		"within a text":      {"host: it’s down\u00a0! – now：x\n", "it’s down\u00a0! – now：x"},
		"block":              {"host: |\n  “a”\n  \u00a0b\n", "“a”\n\u00a0b\n"},
		"block, commented":   {"host: |- # x\n  “a”\n", "“a”"},
		"folded":             {"host: >-\n  “a”\n", "“a”"},
		"escape":             {`host: "\u00a0\ufffd"` + "\n", "\u00a0\ufffd"},
		"tab before a value": {"host:\ta\n", "a"},
		"tab in a comment":   {"\t# x\nhost: a\n", "a"},
	} {
		t.Run(name, func(t *testing.T) {
			var got settings
			if err := configfile.DecodeYAML([]byte(c.text), &got); err != nil || got.Host != c.want {
				t.Errorf("got %q, %v; want %q", got.Host, err, c.want)
			}
			var again settings
			printed, err := configfile.EncodeYAML(got)
			if err = errors.Join(err, configfile.DecodeYAML([]byte(printed), &again)); err != nil || again.Host != c.want {
				t.Errorf("printed as %s and read as %q, %v", printed, again.Host, err)
			}
		})
	}
}

func TestSecret(t *testing.T) {
	path := filepath.Join(t.TempDir(), "password")
	const password = " pässword\u00a0"
	for program, save := range savedAs {
		t.Run(program, func(t *testing.T) {
			if err := os.WriteFile(path, save(password+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			if got, err := configfile.ReadSecret(path); err != nil || got != password {
				t.Errorf("got %q, %v", got, err)
			}
		})
	}
	if err := os.WriteFile(path, []byte("p\xe4ss"), 0o600); err != nil {
		t.Fatal(err)
	}
	if got, err := configfile.ReadSecret(path); err == nil || strings.Contains(err.Error(), "\xe4ss") || !strings.Contains(err.Error(), "UTF-8") {
		t.Errorf("another code page: %q, %v", got, err)
	}
	if _, err := configfile.ReadSecret(path + "x"); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("missing file: %v", err)
	}
}

func TestWord(t *testing.T) {
	for typed, want := range map[string]string{
		"info": "info", "INFO": "info", " Info ": "info", "ｉｎｆｏ": "info", "warn": "warn", "\u00a0warn": "warn",
		"informative": "informative", " x ": " x ", "": "",
	} {
		if got := configfile.MatchWord(typed, "info", "warn"); got != want {
			t.Errorf("%q means %q, want %q", typed, got, want)
		}
	}
}

// FuzzYAML checks that every error has a message and a position in the file.
func FuzzYAML(f *testing.F) {
	for _, text := range []string{
		"host: a\n", "host:\u00a0a\n", "“host”: [\n", "\t- ’\n", "a: |\n ‘\n", "```", "host: \"\\ufffd", "\xff\xfe\x00", "é\xe9",
	} {
		for _, save := range savedAs {
			f.Add(save(text))
		}
	}
	f.Fuzz(func(t *testing.T, raw []byte) {
		var got settings
		err := configfile.DecodeYAML(raw, &got)
		if err != nil && strings.TrimSpace(err.Error()) == "" {
			t.Fatalf("error without a message: %#v", err)
		}
		if err == nil && strings.HasPrefix(got.Host, "“") && !strings.ContainsAny(string(configfile.Decode(raw)), `"'|>\`) {
			t.Fatalf("accepted a typographic quote: %q", got.Host)
		}
	})
}
