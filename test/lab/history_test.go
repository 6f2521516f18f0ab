package lab

import (
	"slices"
	"strings"
	"testing"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/workload"
)

// TestFailoverIsChecked crashes a primary under the workload. The checker must pass that, and must notice a row that
// then disappears.
func TestFailoverIsChecked(t *testing.T) {
	t.Parallel()
	for _, engine := range []string{"demo", "postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			l, ctx := startLab(t, Spec{Options: Options{Engine: engine}}), t.Context()
			p := l.Pair
			list := p.Writers()
			if engine == "demo" {
				list = p.PerHostWriters()
			}
			clients, err := p.Run(ctx, p.Hosts[0], list)
			must(t, err)
			awaitCommits := func(h *Host) {
				t.Helper()
				await(t, "300 commits on "+h.Name, func() bool {
					return len(slices.DeleteFunc(clients.Answers(), func(a Answer) bool { return a.Host != h.Name })) > 300
				})
				awaitHealthy(t, l)
			}
			awaitCommits(p.Hosts[0])
			must(t, p.Hosts[0].KillDatabase())
			awaitCommits(p.Hosts[1])
			must(t, clients.Check(ctx).Err())
			if engine == "demo" {
				return
			}
			must(t, p.Hosts[1].asOwner(ctx, func(s workload.Session) error {
				_, err := s.Query(ctx, "delete from acknowledged where acknowledged.row < 30")
				return err
			}))
			clients.Check(ctx)
			saved, err := check.Read(clients.HistoryPath())
			must(t, err)
			if r := check.Judge(saved); r.Reads == 0 || r.Lost == 0 || !strings.Contains(r.Err().Error(), "partial") {
				t.Errorf("after rows were deleted: %+v", r)
			}
		})
	}
}
