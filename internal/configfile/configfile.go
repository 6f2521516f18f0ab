// Package configfile reads the files that people write: configuration, certificates, passwords and tokens, in whatever
// form Notepad, PowerShell or a web page has left them.
//
// go.yaml.in/yaml parses YAML and fills the Go values. Between the two steps, this package refuses what the library
// would drop or misread (check.go), and lets a key's type decide how its value is read (normalize.go).
package configfile

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// MaxSize is the size limit of a file, in bytes. It keeps a log or disk image named by mistake out of memory.
const MaxSize = 1 << 20

// Read returns the text of a file of up to [MaxSize] bytes in UTF-8, see [Decode].
func Read(path string) ([]byte, error) {
	raw, err := ReadRaw(path)
	if err != nil {
		return nil, err
	}
	return Decode(raw), nil
}

// ReadRaw returns the bytes of a file of up to [MaxSize] bytes.
func ReadRaw(path string) ([]byte, error) { return ReadAtMost(path, MaxSize) }

// ReadAtMost returns the bytes of a file, and refuses one of more than limit bytes, which is a multiple of 1 MiB. It
// counts what it reads, because pipes and devices report no size.
func ReadAtMost(path string, limit int64) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	raw, err := io.ReadAll(io.LimitReader(f, limit+1))
	if err != nil {
		return nil, err
	}
	if int64(len(raw)) > limit {
		return nil, fmt.Errorf("%s is larger than the limit of %d MiB: check that it is the right file", path, limit>>20)
	}
	return raw, nil
}

// Decode returns text as UTF-8 without a byte-order mark (BOM). It detects UTF-16 by its BOM, and returns text
// without a BOM unchanged.
func Decode(raw []byte) []byte {
	text, _, _ := transform.Bytes(unicode.BOMOverride(transform.Nop), raw) // Broken UTF-16 gives U+FFFD, not an error.
	return text
}

// ReadSecret returns the password in a file, without the trailing newline. Errors never quote the password.
func ReadSecret(path string) (string, error) {
	text, err := Read(path)
	if err != nil {
		return "", err
	}
	isTruncatedUTF16 := bytes.HasSuffix(text, []byte(string(utf8.RuneError)))
	if !utf8.Valid(text) || isTruncatedUTF16 {
		return "", fmt.Errorf("%s contains invalid UTF-8: save it as UTF-8", path)
	}
	return strings.TrimRight(string(text), "\r\n"), nil
}

// MatchWord returns the word that matches the input, ignoring case, surrounding spaces and full-width forms.
// Without a match it returns the input unchanged, for use in an error message.
func MatchWord(typed string, words ...string) string {
	plain := strings.Map(func(r rune) rune {
		if ascii, ok := fullWidthToASCII(r); ok {
			return ascii
		}
		return r
	}, strings.TrimSpace(typed))
	for _, word := range words {
		if strings.EqualFold(plain, word) {
			return word
		}
	}
	return typed
}

// fullWidthToASCII returns the ASCII character that a full-width one stands for.
func fullWidthToASCII(r rune) (rune, bool) {
	const first, last, distance = '\uff01', '\uff5e', '\uff01' - '!'
	return r - distance, first <= r && r <= last
}
