//go:build linux

package walreport

import (
	"bytes"
	"context"
	"encoding/binary"
	"os"
	"path/filepath"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
)

// translations has the counted messages in every installed language, by their English text. initdb takes lc_messages
// from the host's locale, and each role or database may choose another language.
type translations map[string][][]byte

// contains reports whether a line of the log has a message in any language. t may be nil.
func (t *translations) contains(line []byte, message string) bool {
	isInLine := func(text []byte) bool { return bytes.Contains(line, text) }
	return isInLine([]byte(message)) || (t != nil && slices.ContainsFunc((*t)[message], isInLine))
}

// catalogsSQL returns the pattern of the server's gettext catalogs.
const catalogsSQL = `select setting || '/*/LC_MESSAGES/postgres-' || current_setting('server_version_num')::int / 10000
	|| '.mo' from pg_config where name = 'LOCALEDIR'`

// LoadTranslations lets the counter recognize translated messages. It does nothing after its first success.
func (c *CancelCounter) LoadTranslations(ctx context.Context, ask sqlconn.QueryFunc) error {
	if c.translations.Load() != nil {
		return nil
	}
	rows, err := ask(ctx, catalogsSQL)
	if err != nil || len(rows) == 0 {
		return err
	}
	files, err := filepath.Glob(rows[0].Text(0))
	if err != nil {
		return err
	}
	found := translations{}
	for _, file := range files {
		catalog, _ := os.ReadFile(file) // The server cannot use an unreadable one either.
		for _, message := range []string{canceledMessage, terminatedMessage, shutdownMessage} {
			if text := findTranslation(catalog, message); len(text) > 0 {
				found[message] = append(found[message], bytes.Clone(text))
			}
		}
	}
	c.translations.Store(&found)
	return nil
}

// findTranslation returns the translation of the message that begins with prefix, or nil if the catalog lacks it or is
// damaged. A catalog begins with a magic number, a revision, the count of messages, and the offsets of two tables: of
// the originals, and of the translations. Each entry of a table is a length and an offset.
func findTranslation(catalog []byte, prefix string) []byte {
	var order binary.ByteOrder = binary.LittleEndian
	if bytes.HasPrefix(catalog, []byte("\x95\x04\x12\xde")) {
		order = binary.BigEndian
	}
	size := uint64(len(catalog))
	readNumber := func(at uint64) uint64 {
		if at+4 > size {
			return 0
		}
		return uint64(order.Uint32(catalog[at:]))
	}
	readEntry := func(at uint64) []byte {
		length := readNumber(at)
		begin := readNumber(at + 4)
		if begin+length > size {
			return nil
		}
		return catalog[begin : begin+length]
	}
	const entrySize = 8
	count := readNumber(8)
	originals := readNumber(12)
	translated := readNumber(16)
	for i := range min(count, size/entrySize) {
		if bytes.HasPrefix(readEntry(originals+i*entrySize), []byte(prefix)) {
			return readEntry(translated + i*entrySize)
		}
	}
	return nil
}
