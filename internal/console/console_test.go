package console_test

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

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/console"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// browser sends requests to a console with a fake witness, in virtual time.
type browser struct {
	*nodetest.Witness
	*nodetest.Fleet
	t       *testing.T
	console *console.Console
}

// withBrowser runs a test with a console that shows pairs.
func withBrowser(t *testing.T, o console.Options, pairs []*witnessv1.Pair, f func(b *browser)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		b := &browser{Witness: nodetest.New(t, "w1:7401", "w2:7401"), t: t}
		b.Fleet = b.Keeps(pairs...)
		conn, err := client.New(client.Config{
			Endpoints: []string{"w1:7401", "w2:7401"}, Dial: b.Dial, Credentials: insecure.NewCredentials(),
			Timeout: 3 * time.Second,
		})
		if err != nil {
			t.Fatal(err)
		}
		o.Witness, o.Zone = conn, time.UTC
		b.console = console.New(o)
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() { b.console.Run(ctx) })
		defer func() {
			cancel()
			running.Wait()
			if err := conn.Close(); err != nil {
				t.Error(err)
			}
		}()
		f(b)
	})
}

// sendRequest sends a request as a browser does that has the console's page open.
func (b *browser) sendRequest(method, path string, form url.Values, change ...func(*http.Request)) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(b.t.Context(), method, "http://127.0.0.1:8000"+path, strings.NewReader(form.Encode()))
	if method == http.MethodPost {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		r.Header.Set("Origin", "http://127.0.0.1:8000")
		r.Header.Set("Sec-Fetch-Site", "same-origin")
	}
	for _, c := range change {
		c(r)
	}
	w := httptest.NewRecorder()
	b.console.ServeHTTP(w, r)
	return w
}

// expectPage requests a page and checks that it contains the texts.
func (b *browser) expectPage(path string, texts ...string) string {
	b.t.Helper()
	w := b.sendRequest(http.MethodGet, path, nil)
	if w.Code != http.StatusOK {
		b.t.Errorf("%s: status %d", path, w.Code)
	}
	page := w.Body.String()
	for _, text := range texts {
		if !strings.Contains(page, text) {
			b.t.Errorf("%s: %q is not on the page:\n%s", path, text, page)
		}
	}
	return page
}

// update changes a pair, and waits until the console has received it.
func (b *browser) update(p *witnessv1.Pair, events ...*witnessv1.Event) {
	b.Set(p, events...)
	synctest.Wait()
}

// failedOverPair returns a pair that failed over two minutes ago.
func failedOverPair() *witnessv1.Pair {
	return nodetest.Pair("till", nodetest.At("db7", "db8", 1), func(p *witnessv1.Pair) { p.Cost.At = nodetest.Ago(2 * time.Minute) })
}

// TestScreens: each screen answers its question.
func TestScreens(t *testing.T) {
	pairs := append(nodetest.Many(600),
		nodetest.Pair("orders", nodetest.At("db9001", "db9002", 2), nodetest.Silent("db9001", 90*time.Second)))
	withBrowser(t, console.Options{}, pairs, func(b *browser) {
		b.Set(failedOverPair(), nodetest.FailedOver(failedOverPair())...)
		b.Set(failedOverPair(), &witnessv1.Event{Kind: "CHANGE", Call: "Snapshot", By: "ann", At: nodetest.Ago(0)})
		b.expectPage("/", "1 pair of 602 down", ">orders</a>", "db9001 has not reported for 1m30s",
			"3 of 3 voting nodes are up", "failover to db7")
		b.expectPage("/pairs", "602 pairs", "page 1 of 7")
		b.expectPage("/pairs?page=7", "page 7 of 7")
		b.expectPage("/pairs?q=state%3Dexposed", "2 of 602 pairs", "mail-0507")
		b.expectPage("/pairs?q=host%3Ddb7", "11 of 602 pairs")
		b.expectPage("/pairs?by=site", ">north</a>", ">south</a>", ">west</a>")
		b.expectPage("/pairs/till", "db7, with a write lease from the witness and db8", "incident report")
		b.expectPage("/pairs/orders", "unknown: db9001 has not reported")
		b.expectPage("/hosts", "122 hosts", "has not reported for 1m30s")
		b.expectPage("/hosts/db7", "primary of 11", "kernel")
		b.expectPage("/witness", "1 may fail", "w3:7401", "12:00:00 UTC, 0.0s ago, by ann",
			"w1: 40.0 GB free on its disk; the last Raft commit took 6.2ms")
		b.expectPage("/incidents", "failover to db7")
		b.expectPage("/incidents/0a1b2c3d-9?pair=till", "lease of db8 ended 20ms ago", "<dd>every lease", "3.2s without a primary, nothing lost",
			"Preceding ten minutes")
		if w := b.sendRequest(http.MethodGet, "/pairs/nobody", nil); w.Code != http.StatusNotFound {
			t.Errorf("an unknown pair: status %d", w.Code)
		}
		if w := b.sendRequest(http.MethodPost, "/pairs/till/pause", nil); w.Code == http.StatusSeeOther || len(b.Calls("Pause")) > 0 {
			t.Errorf("a read-only console paused a pair: %d", w.Code)
		}
	})
}

// TestText: text from agents, hosts and users is escaped.
func TestText(t *testing.T) {
	const bad = `"><script>alert(1)</script><a href="javascript:alert(2)">`
	p := nodetest.Pair("till", nodetest.Paused, func(p *witnessv1.Pair) {
		p.Pause.Reason, p.Labels = bad, []string{"team=" + bad}
		for _, h := range p.GetHosts() {
			h.Report.Complaint, h.Report.FenceNote, h.Report.FenceLevel = bad, bad, bad
			h.Report.Engine.Warnings = []*witnessv1.Warning{{
				Host: h.GetHost(), Code: "other", Severity: witnessv1.Severity_SEVERITY_WARNING, Text: bad,
			}}
			h.Agent.HttpAddress, h.Agent.Version = bad, bad
		}
		p.GetFailoverBlocked().Detail = bad
	})
	withBrowser(t, console.Options{By: "ann"}, []*witnessv1.Pair{p}, func(b *browser) {
		b.Set(p, &witnessv1.Event{Pair: p.GetId(), Kind: bad, Cause: bad, By: bad, Procedure: "x", Host: bad})
		c := &witnessv1.Campaign{Id: "x", Title: bad, By: bad, Reason: bad, Steps: []*witnessv1.CampaignStep{
			{Pair: bad, Host: bad, State: 5, Detail: bad, Do: bad}}}
		b.Say("ListCampaigns", &witnessv1.ListCampaignsResponse{Campaigns: []*witnessv1.Campaign{c}, Free: []string{bad}})
		b.Say("ExplainCampaign", &witnessv1.ExplainCampaignResponse{Campaign: c})
		b.Say("ExplainDrill", &witnessv1.ExplainDrillResponse{Pair: p, Verdict: &witnessv1.Verdict{Question: bad}})
		for _, path := range []string{
			"/campaigns", "/campaigns/x", "/campaigns/x/stop", "/hosts/db1/drain", "/pairs/till/drill",
			"/", "/pairs", "/pairs?by=team", "/pairs?q=" + url.QueryEscape(bad), "/pairs/till", "/pairs/till/resume", "/hosts",
			"/hosts/db1", "/incidents/x?pair=till", "/pairs?by=" + url.QueryEscape(bad),
		} {
			if page := b.expectPage(path); strings.Contains(page, "<script>") || strings.Contains(page, `="javascript`) {
				t.Errorf("%s: user text was not escaped:\n%s", path, page)
			}
		}
	})
}

// TestGuard checks that requests need the key, an allowed Host header and a same-origin form.
func TestGuard(t *testing.T) {
	withBrowser(t, console.Options{By: "ann", Key: "secret"}, []*witnessv1.Pair{failedOverPair()}, func(b *browser) {
		b.Say("Pause", &witnessv1.PauseResponse{Pair: failedOverPair()})
		entered := b.sendRequest(http.MethodGet, "/enter?key=secret", nil)
		cookies := entered.Result().Cookies()
		if len(cookies) != 1 || !cookies[0].HttpOnly || cookies[0].SameSite != http.SameSiteStrictMode {
			t.Fatalf("cookies: %v", cookies)
		}
		with := func(r *http.Request) { r.AddCookie(cookies[0]) }
		page := b.sendRequest(http.MethodGet, "/pairs/till/pause", nil, with).Body.String()
		token := regexp.MustCompile(`name="token" value="([^"]+)"`).FindStringSubmatch(page)
		if token == nil {
			t.Fatalf("no token in the form:\n%s", page)
		}
		good := url.Values{"token": {token[1]}, "epoch": {"7"}, "reason": {"disk"}}
		for _, tt := range []struct {
			name, method, path string
			form               url.Values
			change             func(*http.Request)
			want               int
		}{
			{"access key required", http.MethodGet, "/", nil, func(*http.Request) {}, http.StatusForbidden},
			{"wrong key", http.MethodGet, "/enter?key=guess", nil, func(*http.Request) {}, http.StatusForbidden},
			{"another name", http.MethodGet, "/", nil, func(r *http.Request) { with(r); r.Host = "evil.example:8000" }, http.StatusMisdirectedRequest},
			{"by name", http.MethodGet, "/", nil, func(r *http.Request) { with(r); r.Host = "localhost:8000" }, http.StatusOK},
			{"no token", http.MethodPost, "/pairs/till/pause", url.Values{"epoch": {"7"}, "reason": {"x"}}, with, http.StatusForbidden},
			{"another site", http.MethodPost, "/pairs/till/pause", good, func(r *http.Request) {
				with(r)
				r.Header.Set("Sec-Fetch-Site", "cross-site")
				r.Header.Set("Origin", "http://evil.example")
			}, http.StatusForbidden},
			{"another site, old browser", http.MethodPost, "/pairs/till/pause", good, func(r *http.Request) {
				with(r)
				r.Header.Del("Sec-Fetch-Site")
				r.Header.Set("Origin", "http://evil.example")
			}, http.StatusForbidden},
			{"by an address", http.MethodGet, "/pairs/till/pause?token=" + token[1], nil, with, http.StatusOK},
		} {
			if w := b.sendRequest(tt.method, tt.path, tt.form, tt.change); w.Code != tt.want || len(b.Calls("Pause")) > 0 {
				t.Errorf("%s: status %d, want %d; %d calls", tt.name, w.Code, tt.want, len(b.Calls("Pause")))
			}
		}
		if w := b.sendRequest(http.MethodPost, "/pairs/till/pause", good, with); w.Code != http.StatusSeeOther {
			t.Errorf("confirmed: status %d\n%s", w.Code, w.Body)
		}
		want := &witnessv1.PauseRequest{
			Pair: failedOverPair().GetId(), Mode: witnessv1.Mode_MODE_MANUAL, ExpectedEpoch: 7, By: "ann", Reason: "disk",
		}
		if calls := b.Calls("Pause"); len(calls) != 1 || !proto.Equal(calls[0].Request, want) {
			t.Errorf("calls: %v", calls)
		}
	})
}

// TestSwitchover: the console shows a dry run before the change, and the reason for a refusal.
func TestSwitchover(t *testing.T) {
	busy := nodetest.Pair("busy", nodetest.UnderWay(witnessv1.ProcedureKind_PROCEDURE_KIND_RESTART, 1))
	withBrowser(t, console.Options{By: "ann"}, []*witnessv1.Pair{failedOverPair(), busy}, func(b *browser) {
		page := b.expectPage("/pairs/till/switchover", "could db8 take over by a switchover now?", "Switch over now")
		if text := b.expectPage("/pairs/busy/switchover", "The witness would refuse it now"); strings.Contains(text, "<form") {
			t.Error("the form offers a change that the witness would refuse")
		}
		token := regexp.MustCompile(`name="token" value="([^"]+)"`).FindStringSubmatch(page)[1]
		form := url.Values{"token": {token}, "epoch": {"7"}, "target": {"db8"}}
		b.Fail("Switchover", nodetest.Refusal(codes.FailedPrecondition, "STALE_EPOCH", "the pair is now at epoch 8", "read it again"))
		if w := b.sendRequest(http.MethodPost, "/pairs/till/switchover", form); w.Code != http.StatusConflict ||
			!strings.Contains(w.Body.String(), "the pair is now at epoch 8 (STALE_EPOCH); read it again") {
			t.Errorf("refused: status %d\n%s", w.Code, w.Body)
		}
		b.Say("Switchover", &witnessv1.SwitchoverResponse{Procedure: "p", Pair: failedOverPair()})
		if w := b.sendRequest(http.MethodPost, "/pairs/till/switchover", form); !strings.HasPrefix(w.Header().Get("Location"), "/pairs/till?") {
			t.Errorf("asked for: status %d\n%s", w.Code, w.Body)
		}
	})
}

// TestSwitchoverDespiteCriticalWarning: the form is offered, with a box that must be ticked.
func TestSwitchoverDespiteCriticalWarning(t *testing.T) {
	p := failedOverPair()
	p.GetHosts()[1].GetReport().GetEngine().Warnings = []*witnessv1.Warning{
		{Host: "db8", Severity: witnessv1.Severity_SEVERITY_CRITICAL, Text: "db8 would refuse app"},
	}
	withBrowser(t, console.Options{By: "ann"}, []*witnessv1.Pair{p}, func(b *browser) {
		b.Say("ExplainPair", &witnessv1.ExplainPairResponse{Pair: p, Verdicts: []*witnessv1.Verdict{
			{Asked: "SWITCHOVER", Preconditions: []*witnessv1.Precondition{{Ok: true}, {Reason: "CRITICAL_WARNING"}}},
		}})
		b.expectPage("/", "Would not survive another failure", "at risk", "db8 would refuse app")
		page := b.expectPage("/pairs/till/switchover", "CRITICAL", "db8 would refuse app", `name="accept"`)
		token := regexp.MustCompile(`name="token" value="([^"]+)"`).FindStringSubmatch(page)[1]
		b.Say("Switchover", &witnessv1.SwitchoverResponse{Procedure: "p", Pair: p})
		b.sendRequest(http.MethodPost, "/pairs/till/switchover", url.Values{"token": {token}, "epoch": {"7"}, "accept": {"yes"}})
		if calls := b.Calls("Switchover"); len(calls) != 1 || !calls[0].Request.(*witnessv1.SwitchoverRequest).GetAcceptWarnings() {
			t.Errorf("asked %v", calls)
		}
	})
}

// stream records a server-sent event stream.
type stream struct {
	*httptest.ResponseRecorder
	notified chan struct{}
}

func (s stream) Write(b []byte) (int, error) {
	s.notified <- struct{}{}
	return len(b), nil
}

// TestChanges checks that a browser is notified of changes at once, and of stale data.
func TestChanges(t *testing.T) {
	withBrowser(t, console.Options{}, nodetest.Many(100), func(b *browser) {
		b.expectPage("/", "Nothing is down")
		ctx, leave := context.WithCancel(b.t.Context())
		s := stream{httptest.NewRecorder(), make(chan struct{}, 1000)}
		var listening sync.WaitGroup
		listening.Go(func() {
			b.console.ServeHTTP(s, httptest.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/changes", nil))
		})
		defer listening.Wait()
		defer leave()
		time.Sleep(1500 * time.Millisecond)
		for len(s.notified) > 0 {
			<-s.notified
		}
		start := time.Now()
		b.Set(nodetest.Pair("till", nodetest.Silent("db1", time.Minute)))
		<-s.notified
		b.expectPage("/", "1 pair of 101 down")
		if took := time.Since(start); took > 100*time.Millisecond {
			t.Errorf("a change was seen after %v", took)
		}
		b.Kill("w1:7401")
		b.Kill("w2:7401")
		time.Sleep(10 * time.Second)
		b.expectPage("/", "the data is stale", "connection refused")
		b.Start("w2:7401")
		time.Sleep(5 * time.Second)
		if page := b.expectPage("/", "1 pair of 101 down"); strings.Contains(page, "the data is stale") {
			t.Error("updates have resumed, but the page is still marked stale")
		}
	})
}

// TestFrozen checks that the console leaves a connected node that stops sending, and marks the page as stale
// until then.
func TestFrozen(t *testing.T) {
	withBrowser(t, console.Options{}, nodetest.Many(10), func(b *browser) {
		synctest.Wait() // for the first sample, whose stream must not choose the frozen node
		watch, frozen := b.Answering("WatchPairs"), ""
		b.Do("WatchPairs", func(c nodetest.Call, send func(proto.Message) error) error {
			if frozen == "" {
				frozen = c.Node
			}
			if c.Node != frozen {
				return watch(c, send)
			}
			for _, p := range nodetest.Many(10) {
				if err := send(&witnessv1.WatchPairsResponse{Pairs: []*witnessv1.Pair{p}, AsOf: nodetest.AsOf()}); err != nil {
					return err
				}
			}
			if err := send(&witnessv1.WatchPairsResponse{Complete: true, AsOf: nodetest.AsOf()}); err != nil {
				return err
			}
			<-c.Context.Done()
			return nil
		})
		b.expectPage("/", "Nothing is down")
		time.Sleep(4 * time.Second)
		b.expectPage("/", "No update for 4.0s: the data is stale.")
		time.Sleep(4 * time.Second)
		if page := b.expectPage("/", "Nothing is down"); strings.Contains(page, "the data is stale") {
			t.Errorf("no other node was asked:\n%s", page)
		}
	})
}

// TestIdle checks that an idle console sends no requests until the next page view.
func TestIdle(t *testing.T) {
	withBrowser(t, console.Options{}, nodetest.Many(10), func(b *browser) {
		b.expectPage("/", "Nothing is down")
		time.Sleep(5 * time.Minute)
		asked := len(b.Calls("GetStatus"))
		if time.Sleep(time.Hour); len(b.Calls("GetStatus")) != asked {
			t.Error("an idle console sends requests")
		}
		if page := b.expectPage("/", "Nothing is down"); strings.Contains(page, "the data is stale") {
			t.Error("the first page after an idle period is stale")
		}
	})
}

// TestCampaigns starts and stops a drain and a drill, each after a dry run. A read-only dashboard has no such
// buttons.
func TestCampaigns(t *testing.T) {
	drain := nodetest.Drain(1)
	ended := &witnessv1.Campaign{Id: "restart-b2c", Title: "restart of 2 pairs", By: "bob",
		Outcome: &witnessv1.CampaignOutcome{Detail: "crm: timed out"}}
	drilled := nodetest.Pair("crm", func(p *witnessv1.Pair) {
		p.Drill = &witnessv1.Drill{Id: "drill-7", Step: witnessv1.DrillStep_DRILL_STEP_HOME, Home: "db1", Writer: "db2"}
	})
	answers := func(b *browser) {
		b.Do("ListCampaigns", func(c nodetest.Call, send func(proto.Message) error) error {
			m := &witnessv1.ListCampaignsResponse{Campaigns: []*witnessv1.Campaign{ended, drain}, Free: []string{"db99"}}
			if c.Request.(*witnessv1.ListCampaignsRequest).GetCampaign() != "" {
				m.Campaigns = m.GetCampaigns()[1:]
			}
			return send(m)
		})
		b.Say("ExplainCampaign", &witnessv1.ExplainCampaignResponse{Campaign: &witnessv1.Campaign{
			Steps: []*witnessv1.CampaignStep{{Pair: "till", Host: "db7", State: 5, Detail: "db8 is silent"}}}})
		b.Say("StartCampaign", &witnessv1.StartCampaignResponse{Campaign: drain})
		b.Say("StopCampaign", &witnessv1.StopCampaignResponse{Campaign: drain})
		b.Say("ExplainDrill", &witnessv1.ExplainDrillResponse{Pair: failedOverPair(), Verdict: &witnessv1.Verdict{Ok: true}})
		b.Say("StartDrill", &witnessv1.StartDrillResponse{Drill: "drill-8", Pair: failedOverPair()})
		b.Say("StopDrill", &witnessv1.StopDrillResponse{Pair: drilled})
	}
	pairs := []*witnessv1.Pair{failedOverPair(), drilled}
	withBrowser(t, console.Options{By: "ann"}, pairs, func(b *browser) {
		answers(b)
		b.expectPage("/campaigns", "1 campaign in progress", "1 of 3 done, 1 in progress", "not done: crm: timed out", "/campaigns/drain-k3x/stop",
			"the pair switches back to db1", "/pairs/crm/stop-drill")
		b.expectPage("/campaigns/drain-k3x", "stock-0030")
		b.expectPage("/hosts", "not in a pair: db99")
		b.expectPage("/pairs/till", "/pairs/till/drill", "/pairs/till/pull-plug")
		page := b.expectPage("/hosts/db7/drain", "cannot start", "db8 is silent", "Drain it now")
		form := url.Values{"token": {regexp.MustCompile(`name="token" value="([^"]+)"`).FindStringSubmatch(page)[1]},
			"epoch": {"7"}, "target": {"db7"}}
		for _, tt := range []struct{ path, typed, call, next string }{
			{"/hosts/db7/drain", "", "StartCampaign", "/campaigns/drain-k3x"},
			{"/campaigns/drain-k3x/stop", "", "StopCampaign", "/campaigns/drain-k3x"},
			{"/pairs/crm/stop-drill", "", "StopDrill", "/pairs/crm"},
			{"/pairs/till/pull-plug", "db8", "", ""}, // the mirror
			{"/pairs/till/pull-plug", "db7", "StartDrill", "/pairs/till"},
		} {
			b.expectPage(tt.path, "<form class=\"confirm\"")
			form.Set("typed", tt.typed)
			w := b.sendRequest(http.MethodPost, tt.path, form)
			if next, _, _ := strings.Cut(w.Header().Get("Location"), "?"); next != tt.next || tt.call != "" && len(b.Calls(tt.call)) != 1 {
				t.Errorf("%s: status %d, on to %q; %d calls", tt.path, w.Code, w.Header().Get("Location"), len(b.Calls(tt.call)))
			}
		}
		q := b.Calls("StartDrill")[0].Request.(*witnessv1.StartDrillRequest)
		if q.GetDegree() != witnessv1.DrillDegree_DRILL_DEGREE_PLUG || q.GetExpectedEpoch() != 7 || q.GetBy() != "ann" {
			t.Errorf("asked for %v", q)
		}
	})
	withBrowser(t, console.Options{}, pairs, func(b *browser) {
		answers(b)
		for _, path := range []string{"/campaigns", "/campaigns/drain-k3x", "/hosts/db7", "/pairs/crm", "/pairs/till"} {
			if page := b.expectPage(path); strings.Contains(page, `class="button"`) {
				t.Errorf("%s: a read-only console has buttons:\n%s", path, page)
			}
		}
		for _, path := range []string{"/hosts/db7/drain", "/pairs/till/drill", "/campaigns/drain-k3x/stop"} {
			if w := b.sendRequest(http.MethodPost, path, url.Values{"epoch": {"7"}}); w.Code != http.StatusNotFound &&
				w.Code != http.StatusForbidden && w.Code != http.StatusMethodNotAllowed {
				t.Errorf("%s: status %d", path, w.Code)
			}
		}
	})
}
