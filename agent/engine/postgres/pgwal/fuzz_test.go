//go:build linux

package pgwal

import (
	"strings"
	"testing"
)

// FuzzLSN checks that any accepted LSN prints in PostgreSQL's format and parses back to the same value.
func FuzzLSN(f *testing.F) {
	for _, s := range []string{"1A/3000148\n", "0/0", "FFFFFFFF/FFFFFFFF", "1/100000000", "-1/2", "1/", "/1", "+1/+2",
		"1_0/0", "0x1/2"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, s string) {
		l, err := ParseLSN(s)
		if err != nil {
			return
		}
		again, err := ParseLSN(l.String())
		if err != nil || again != l {
			t.Fatalf("%q is %v, then %v, %v", s, l, again, err)
		}
		if strings.Trim(strings.TrimSpace(s), "0123456789abcdefABCDEF/") != "" {
			t.Fatalf("%q was parsed as %v", s, l)
		}
	})
}

// FuzzHistory checks that any parsed history can be compared: equal histories do not diverge, and a mirror never
// discards more WAL than it has.
func FuzzHistory(f *testing.F) {
	const honest = "1\t0/3000148\tno recovery target specified\n\n2\t0/5000000\tno recovery target specified\n"
	f.Add(honest, uint32(3), uint64(0x6000000), "", uint64(0x3000200))
	f.Add("", uint32(1), uint64(5), honest, uint64(0))
	f.Add("# comment\n1 0/9 x\n1 0/3 y\n", uint32(1), uint64(1), "9 FFFFFFFF/FFFFFFFF\n", uint64(1<<64-1))
	f.Add("1\n", uint32(1), uint64(1), "x 0/1\n", uint64(1))
	f.Fuzz(func(t *testing.T, history string, timeline uint32, end uint64, other string, otherEnd uint64) {
		own, err := ParseHistory(history, Point{timeline, LSN(end)})
		if err != nil {
			return
		}
		if own.End() != (Point{timeline, LSN(end)}) {
			t.Fatalf("%q ends at %v", history, own.End())
		}
		if r := Relate(own, own); r.Diverged || r.Discard != 0 || r.Common != own.End() {
			t.Fatalf("%v against itself: %+v", own, r)
		}
		upstream, err := ParseHistory(other, Point{timeline, LSN(otherEnd)})
		if err != nil {
			return
		}
		r := Relate(own, upstream)
		if r.Discard > end || r.Discard > 0 && (!r.Diverged || r.Common.At+LSN(r.Discard) != LSN(end)) {
			t.Fatalf("%v against %v: %+v", own, upstream, r)
		}
		own.Before(LSN(otherEnd))
	})
}

// FuzzControl checks that any accepted pg_controldata output has a system identifier and a segment size.
func FuzzControl(f *testing.F) {
	honest := strings.Join([]string{
		"Database system identifier:           7301", "Database cluster state:               in production",
		"Latest checkpoint location:           0/3000148", "Latest checkpoint's TimeLineID:       1",
		"Minimum recovery ending location:     0/0", "Min recovery ending loc's timeline:   0",
		"Backup start location:                0/0", "End-of-backup record required:        no",
		"wal_log_hints setting:                on", "Bytes per WAL segment:                16777216",
		"Data page checksum version:           0",
	}, "\n")
	f.Add(honest)
	f.Add(strings.Replace(honest, "16777216", "0", 1))
	f.Add(strings.Replace(honest, "0/3000148", "nowhere", 1))
	f.Add(":\n::\n")
	f.Fuzz(func(t *testing.T, text string) {
		c, err := ParseControl(text)
		if err == nil && (c.SystemID == "" || c.SegmentSize == 0) {
			t.Fatalf("accepted %+v", c)
		}
		if err == nil && (c.Least().At < c.Checkpoint.At || c.Least().At < c.MinRecovery.At) {
			t.Fatalf("least %v of %+v", c.Least(), c)
		}
	})
}
