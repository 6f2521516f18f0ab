package pair

import (
	"fmt"
	"iter"
	"slices"
	"testing"

	"github.com/witnessd/witnessd/internal/protocol"
)

// recordOfBackup has primary a and mirror b in epoch 2, and replica c if it is listed.
func recordOfBackup(listsC bool) *Record {
	r := &Record{Name: "sales", Stage: StageRestored, Epoch: 2, Primary: "a", Mirror: "b",
		Members: [2]Member{{Host: "a"}, {Host: "b"}}}
	if listsC {
		r.Replicas = NewReplicas([]Replica{{Member: Member{Host: "c"}}})
	}
	return r
}

// combineEntries yields every combination of an entry for a, for b and for c.
func combineEntries(entries func(HostID) []rollEntry) iter.Seq[[]rollEntry] {
	return func(yield func([]rollEntry) bool) {
		for _, a := range entries("a") {
			for _, b := range entries("b") {
				for _, c := range entries("c") {
					if !yield([]rollEntry{a, b, c}) {
						return
					}
				}
			}
		}
	}
}

func isAwaited(e rollEntry) bool { return e.standing == awaited }

func describeEntries(hosts []rollEntry) (text string) {
	for _, e := range hosts {
		text += fmt.Sprintf("[%s: standing %d, epoch %d of %q, unlisted epoch %d] ", e.host, e.standing, e.report.Epoch,
			e.report.EpochPrimary, e.file.epoch)
	}
	return text
}

// TestRestorePlanForThreeHosts gives each host every epoch file of one history: a was the primary until epoch 2, b in
// epoch 3, and c in epoch 4. The backup knows c or does not.
func TestRestorePlanForThreeHosts(t *testing.T) {
	primaryOf := map[protocol.Epoch]HostID{1: "a", 2: "a", 3: "b", 4: "c"}
	for _, listsC := range []bool{true, false} {
		r, adopted := recordOfBackup(listsC), map[HostID]bool{}
		entries := func(h HostID) (list []rollEntry) {
			if !r.hasHost(h) {
				for _, s := range []standing{awaited, heard, waived} {
					list = append(list, rollEntry{host: h, standing: s, file: unlistedFile{host: h, epoch: 3}},
						rollEntry{host: h, standing: s, file: unlistedFile{host: h, epoch: 4}})
				}
				return list
			}
			for _, s := range []standing{awaited, heard, unreachable, waived} {
				list = append(list, rollEntry{host: h, standing: s, listed: true})
			}
			for epoch, primary := range primaryOf {
				file := Report{Host: h, FileKnown: true, Epoch: epoch, EpochPrimary: string(primary)}
				list = append(list, rollEntry{host: h, standing: heard, listed: true, report: file},
					rollEntry{host: h, standing: awaited, listed: true, report: file})
			}
			return list
		}
		for hosts := range combineEntries(entries) {
			newest := slices.MaxFunc(hosts, func(x, y rollEntry) int { return int(x.report.Epoch) - int(y.report.Epoch) })
			latest := max(r.Epoch, newest.report.Epoch)
			mayKnowMore := func(e rollEntry) bool { return e.listed && !e.report.FileKnown || e.file.epoch > latest }
			blocks := func(e rollEntry) bool { return isAwaited(e) || mayKnowMore(e) && e.standing != waived }
			want := !slices.ContainsFunc(hosts, blocks) && r.hasHost(primaryOf[latest])

			a, v := planRecovery(r, &rollCall{hosts: hosts, newest: &newest.report})
			if v.OK() != want {
				t.Fatalf("%s: %v, want %t", describeEntries(hosts), v, want)
			}
			if !want {
				continue
			}
			adopted[a.Primary] = true
			wantEpoch := latest + 1
			if slices.ContainsFunc(hosts, mayKnowMore) {
				wantEpoch += waivedEpochGap
			}
			if a.Primary != primaryOf[latest] || a.Epoch != wantEpoch || a.Override {
				t.Fatalf("%s: %+v, want epoch %d of %s", describeEntries(hosts), a, wantEpoch, primaryOf[latest])
			}
		}
		if len(adopted) != len(r.Hosts()) {
			t.Errorf("only %v were ever adopted", adopted)
		}
	}
}

// TestBreakGlassPlanForThreeHosts breaks glass on each host, with every standing of all three.
func TestBreakGlassPlanForThreeHosts(t *testing.T) {
	r := recordOfBackup(true)
	entries := func(h HostID) (list []rollEntry) {
		for s := awaited; s <= leaseExpired; s++ {
			list = append(list, rollEntry{host: h, standing: s, listed: true})
		}
		return list
	}
	for _, m := range r.Hosts() {
		glass := &Report{Host: m.Host, Override: true, Epoch: 1_000_002, EpochPrimary: string(m.Host)}
		for hosts := range combineEntries(entries) {
			a, v := planRecovery(r, &rollCall{hosts: hosts, newest: glass, breakGlass: glass})
			if v.OK() == slices.ContainsFunc(hosts, isAwaited) {
				t.Fatalf("on %s, %s: %v", m.Host, describeEntries(hosts), v)
			}
			want := m.Host
			if hosts[0].standing == provedRunning || hosts[1].standing == provedRunning {
				want = "a"
			}
			if hosts[0].standing == leaseExpired {
				want = "b"
			}
			if a.Primary != want || a.Epoch != glass.Epoch+1 || !a.Override {
				t.Fatalf("on %s, %s: %+v, want %s", m.Host, describeEntries(hosts), a, want)
			}
		}
	}
}

func TestHostWithoutStandingIsAwaited(t *testing.T) {
	for _, glass := range []*Report{nil, {Override: true, Epoch: 1_000_002, EpochPrimary: "a"}} {
		file := Report{FileKnown: true, Epoch: 2, EpochPrimary: "a"}
		roll := &rollCall{newest: &file, breakGlass: glass, hosts: []rollEntry{
			{host: "a", listed: true, report: file, standing: heard}, {host: "b", listed: true, report: file},
		}}
		if _, v := planRecovery(recordOfBackup(false), roll); v.OK() {
			t.Errorf("adopted with break glass %v", glass != nil)
		}
	}
}
