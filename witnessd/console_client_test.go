package witnessd_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/console"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// TestConsoleChanges drains a host and drills a pair through the console's forms, to check that a real witness
// accepts the console's requests.
func TestConsoleChanges(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w, a, b := armedPair(t)
		for _, h := range []*host{a, b} {
			h.updateReport(func(r *witnessv1.PairReport) {
				r.Drill, r.Engine.Following = &witnessv1.DrillState{}, true
			})
		}
		time.Sleep(3 * time.Second) // until every node is known to support campaigns
		c := console.New(console.Options{Witness: w.conn(w.anyFollower()), By: "ann", Zone: time.UTC})
		c.Look()
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { c.Run(ctx) })
		defer running.Wait()
		defer cancel()
		do := func(method, path string, form url.Values) *httptest.ResponseRecorder {
			r := httptest.NewRequestWithContext(ctx, method, "http://localhost"+path, strings.NewReader(form.Encode()))
			r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
			answer := httptest.NewRecorder()
			c.ServeHTTP(answer, r)
			return answer
		}
		// confirm fills in the form of a change as a browser does, and returns the page that comes next.
		confirm := func(path, typed string) string {
			t.Helper()
			page := do(http.MethodGet, path, nil).Body.String()
			form := url.Values{"typed": {typed}}
			for _, field := range regexp.MustCompile(`type="hidden" name="(\w+)" value="([^"]*)"`).FindAllStringSubmatch(page, -1) {
				form.Set(field[1], field[2])
			}
			answer := do(http.MethodPost, path, form)
			if answer.Code != http.StatusSeeOther {
				t.Fatalf("%s: status %d\n%s", path, answer.Code, answer.Body)
			}
			return answer.Header().Get("Location")
		}
		confirm("/pairs/sales/drill", "a")
		if d := w.getPair(w.waitLeader()).GetDrill(); d.GetDegree() != witnessv1.DrillDegree_DRILL_DEGREE_SWITCHOVER || d.GetBy() != "ann" {
			t.Fatalf("drilled is %v", d)
		}
		confirm("/pairs/sales/stop-drill", "")
		id := w.getPair(w.waitLeader()).GetDrill().GetId()
		b.updateReport(func(r *witnessv1.PairReport) { r.Drill = &witnessv1.DrillState{Drill: id, Counted: true} })
		w.waitUntil("the drill has ended", 10*time.Second, func() bool { return w.getPair(w.waitLeader()).GetDrill() == nil })

		campaign := confirm("/hosts/a/drain", "")
		w.waitUntil("b is primary", 30*time.Second, func() bool { return w.getPair(w.waitLeader()).GetPrimary() == "b" })
		if page := do(http.MethodGet, campaign, nil).Body.String(); !strings.Contains(page, "drain of a") {
			t.Errorf("%s is\n%s", campaign, page)
		}
		offersUndrain := func() bool {
			return strings.Contains(do(http.MethodGet, "/hosts/a", nil).Body.String(), "/hosts/a/undrain")
		}
		if offersUndrain() {
			t.Error("an undrain is offered while the drain runs")
		}
		campaign, _, _ = strings.Cut(campaign, "?")
		confirm(campaign+"/stop", "")
		w.waitUntil("an undrain is offered", 30*time.Second, offersUndrain)
		confirm("/hosts/a/undrain", "")
	})
}
