package fleet

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/test/internal/check"
	"github.com/witnessd/witnessd/test/internal/workload"
)

// TestFailoverIsChecked crashes a primary under the workload. The checker must pass that, and must notice a row that
// then disappears.
func TestFailoverIsChecked(t *testing.T) {
	t.Parallel()
	for _, engine := range []string{"demo", "postgres", "mariadb"} {
		t.Run(engine, func(t *testing.T) {
			ctx := t.Context()
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			f, err := Start(ctx, Options{Engine: engine, Pairs: []string{"sales"}})
			must(err)
			defer f.Close()
			_, err = f.WaitArmed(ctx, 3*time.Minute)
			must(err)
			p := f.Pairs[0]
			list := p.Writers()
			if engine == "demo" {
				list = p.PerHostWriters()
			}
			clients, err := p.Run(ctx, p.Hosts[0], list)
			must(err)
			awaitCommits := func(h *Host) {
				t.Helper()
				for end := time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(pollInterval) {
					if len(slices.DeleteFunc(clients.Answers(), func(a Answer) bool { return a.Host != h.Name })) > 300 {
						_, err := f.WaitArmed(ctx, 3*time.Minute)
						must(err)
						return
					}
				}
				t.Fatalf("%s acknowledges too few commits: %+v", h.Name, clients.Losses())
			}
			awaitCommits(p.Hosts[0])
			must(p.Hosts[0].KillDatabase())
			awaitCommits(p.Hosts[1])
			must(clients.Check(ctx).Err())
			if engine == "demo" {
				return
			}
			must(p.Hosts[1].asOwner(ctx, func(s workload.Session) error {
				_, err := s.Query(ctx, "delete from acknowledged where acknowledged.row < 30")
				return err
			}))
			clients.Check(ctx)
			saved, err := check.Read(clients.HistoryPath())
			must(err)
			if r := check.Judge(saved); r.Reads == 0 || r.Lost == 0 || !strings.Contains(r.Err().Error(), "partial") {
				t.Errorf("after rows were deleted: %+v", r)
			}
		})
	}
}
