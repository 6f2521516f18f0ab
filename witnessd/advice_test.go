package witnessd_test

import (
	"regexp"
	"testing"
	"testing/synctest"
	"time"

	screens "github.com/witnessd/witnessd/internal/view"
)

// The advice of the leader reaches the screens, also through a node that forwards.
func TestAdviceAsHostsAreLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTwoSites(t)
		expect := func(want string) {
			t.Helper()
			time.Sleep(10 * time.Second)
			for _, node := range []string{"n1", "n2"} {
				p := w.getPair(node)
				if got := screens.FailoverRemedy(p); p.GetAdvice() == nil || !regexp.MustCompile(want).MatchString(got) {
					t.Errorf("%s advises %v, which reads %q, want %s", node, p.GetAdvice(), got, want)
				}
			}
		}
		expect(`^$`)
		w.loseNorth()
		expect(`^bring a back .*; or bring b back .*--to s --dry-run$`)
	})
}
