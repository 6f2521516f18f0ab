package webhook

import (
	"bytes"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"

	"github.com/witnessd/witnessd/internal/configfile"
)

// secretPrefix marks a base64-encoded key, as in the specification.
const secretPrefix = "whsec_"

// minKey is the shortest key, in bytes, that the specification allows.
const minKey = 24

// ReadKeys reads the signing keys: "whsec_" followed by base64, or else the raw file without its trailing
// newline. With several whsec_ keys, one per line, each signs, so that a receiver can rotate keys.
func ReadKeys(file string) ([][]byte, error) {
	raw, err := configfile.ReadRaw(file)
	if err != nil {
		return nil, fmt.Errorf("read secret_file: %w", err)
	}
	// A random binary key can start like a byte-order mark, but then does not decode to ASCII.
	if text := configfile.Decode(raw); !bytes.ContainsFunc(text, func(r rune) bool { return r > unicode.MaxASCII }) {
		raw = text
	}
	var keys [][]byte
	if bytes.HasPrefix(raw, []byte(secretPrefix)) {
		for word := range strings.FieldsSeq(string(raw)) {
			text, prefixed := strings.CutPrefix(word, secretPrefix)
			key, err := base64.StdEncoding.DecodeString(text)
			if err != nil || !prefixed {
				return nil, fmt.Errorf("read secret_file %s: each line must be %s followed by base64", file, secretPrefix)
			}
			keys = append(keys, key)
		}
	} else {
		keys = [][]byte{bytes.TrimRight(raw, "\r\n")}
	}
	for _, key := range keys {
		if len(key) < minKey {
			return nil, fmt.Errorf("secret_file %s: a key of %d bytes, at least %d are needed; make one with: "+
				`printf 'whsec_%%s\n' "$(head -c 32 /dev/urandom | base64)"`, file, len(key), minKey)
		}
	}
	return keys, nil
}

// sign returns the value of the webhook-signature header.
func sign(keys [][]byte, id string, seconds int64, body []byte) (string, error) {
	if len(keys) == 0 {
		return "", errors.New("there is no key to sign with")
	}
	var all []string
	for _, key := range keys {
		mac := hmac.New(sha256.New, key)
		mac.Write([]byte(id + "." + strconv.FormatInt(seconds, 10) + "."))
		mac.Write(body)
		all = append(all, "v1,"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	}
	return strings.Join(all, " "), nil
}
