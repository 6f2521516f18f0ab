//go:build linux

package walreport

import (
	"context"
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// newCatalog returns a gettext catalog with one message.
func newCatalog(order binary.AppendByteOrder, original, translated string) (catalog []byte) {
	const textsAt = 36
	for _, n := range []int{0, 1, 20, 28, len(original), textsAt, len(translated), textsAt + len(original)} {
		catalog = order.AppendUint32(catalog, uint32(n))
	}
	return append(append(order.AppendUint32(nil, 0x950412de), catalog...), original+translated...)
}

func TestTranslatedWaitsAreCounted(t *testing.T) {
	dir := t.TempDir()
	write := func(name string, text []byte) error { return os.WriteFile(filepath.Join(dir, name), text, 0o600) }
	ask := func(context.Context, string, ...string) ([]sqlconn.Row, error) {
		return []sqlconn.Row{{[]byte(dir + "/*.mo")}}, nil
	}
	c := &CancelCounter{DataDir: dir}
	err := errors.Join(
		write("de.mo", newCatalog(binary.LittleEndian, canceledMessage, "Warten storniert")),
		write("fr.mo", newCatalog(binary.BigEndian, terminatedMessage+" due to administrator command", "arrêt")),
		write("torn.mo", newCatalog(binary.LittleEndian, canceledMessage, "cut off")[:40]),
		write("empty.mo", nil), write("current_logfiles", []byte("stderr log\n")), write("log", nil),
		c.LoadTranslations(t.Context(), ask), c.Begin("run", 0),
		write("log", []byte("WARNUNG:  Warten storniert\nLOG:  Checkpoint\nATTENTION:  arrêt\n")),
		c.Observe(CancelSample{Run: "run", At: clock.Now().Add(time.Hour), Flushed: 200, Confirmed: 100}),
	)
	if err != nil || c.Unconfirmed() != 2 {
		t.Errorf("counted %d waits, want 2: %v", c.Unconfirmed(), err)
	}
}
