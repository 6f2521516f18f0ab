// Package browser_test drives Debian's Chromium through the console of a witness with 5,000 pairs.
package browser_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/proto"

	"github.com/witnessd/witnessd/client"
	"github.com/witnessd/witnessd/internal/console"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fake/nodetest"
)

const many = 5000

// fixture is a browser, a console and a witness.
type fixture struct {
	*nodetest.Witness
	*nodetest.Fleet
	t        *testing.T
	ctx      context.Context
	address  string
	mu       sync.Mutex
	troubles []string // messages of the browser's JavaScript console
}

func open(t *testing.T) *fixture {
	t.Helper()
	return openWith(t, func(s *fixture) { s.Fleet = s.Keeps(nodetest.Many(many)...) })
}

// openWith lets load set up the witness before the console starts.
func openWith(t *testing.T, load func(*fixture)) *fixture {
	t.Helper()
	path, err := exec.LookPath("chromium")
	if err != nil {
		t.Fatal("chromium is needed: apt-get install chromium")
	}
	s := &fixture{Witness: nodetest.New(t, "w1:7401", "w2:7401"), t: t}
	load(s)
	conn, err := client.New(client.Config{
		Endpoints: []string{"w1:7401", "w2:7401"}, Dial: s.Dial, Credentials: insecure.NewCredentials(),
		Timeout: 3 * time.Second,
	})
	if err != nil {
		t.Fatal(err)
	}
	c := console.New(console.Options{Witness: conn, Zone: time.UTC, By: "ann", Key: "secret", Name: "production"})
	listener, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s.address = "http://" + listener.Addr().String()
	ctx, cancel := context.WithCancel(t.Context())
	server := &http.Server{Handler: c, ReadHeaderTimeout: time.Second}
	var running sync.WaitGroup
	c.Look() // as witnessctl console does
	running.Go(func() { c.Run(ctx) })
	running.Go(func() {
		if err := server.Serve(listener); !errors.Is(err, http.ErrServerClosed) {
			t.Error(err)
		}
	})
	t.Cleanup(func() {
		cancel()
		_ = server.Close()
		running.Wait()
	})
	// Shut down the browser first, then the console, then the witness.
	options := append(slices.Clone(chromedp.DefaultExecAllocatorOptions[:]), chromedp.ExecPath(path), chromedp.NoSandbox,
		chromedp.WindowSize(1300, 900), chromedp.Flag("disable-lcd-text", true), chromedp.Flag("font-render-hinting", "none"))
	allocator, stop := chromedp.NewExecAllocator(t.Context(), options...)
	t.Cleanup(stop)
	s.ctx, stop = chromedp.NewContext(allocator)
	t.Cleanup(stop)
	consoleMessages := chromedp.Console(s.ctx)
	running.Go(func() {
		for m, err := range consoleMessages {
			if err != nil {
				return
			}
			s.mu.Lock()
			s.troubles = append(s.troubles, m.String())
			s.mu.Unlock()
		}
	})
	s.run()
	return s
}

func (s *fixture) run(steps ...chromedp.Action[chromedp.Void]) {
	s.t.Helper()
	get(s, chromedp.Steps(steps...))
}

// get runs an action in the page and returns its result.
func get[T any](s *fixture, a chromedp.Action[T]) T {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, 20*time.Second)
	defer cancel()
	value, err := chromedp.Run(ctx, a)
	if err != nil {
		s.t.Fatal(err)
	}
	return value
}

// waitUntil waits for a condition, even across page navigations.
func (s *fixture) waitUntil(condition string) time.Duration {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, 20*time.Second)
	defer cancel()
	for start := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		holds, err := chromedp.Run(ctx, chromedp.Evaluate[bool]("Boolean("+condition+")"))
		switch {
		case holds:
			return time.Since(start)
		case ctx.Err() != nil:
			s.t.Fatalf("timed out waiting for %s: %v", condition, err)
		}
	}
}

func (s *fixture) value(expression string) string {
	s.t.Helper()
	return get(s, chromedp.Evaluate[string]("String("+expression+")"))
}

const heading = `document.querySelector("h1").textContent`

// TestConsole checks the first page load, live updates and search.
func TestConsole(t *testing.T) {
	s := open(t)
	start := time.Now()
	s.run(chromedp.Navigate(s.address + "/enter?key=secret"))
	s.waitUntil(heading + `.includes("Nothing is down")`)
	t.Logf("first render of %d pairs: %v", many, time.Since(start).Round(time.Millisecond))
	if took := time.Since(start); took > 5*time.Second {
		t.Errorf("the first render took %v", took)
	}

	var slowest time.Duration
	for i := range 10 {
		name := fmt.Sprint("orders-", i)
		s.Set(nodetest.Pair(name, nodetest.At("db9001", "db9002", 1), nodetest.Silent("db9001", time.Minute)))
		slowest = max(slowest, s.waitUntil(fmt.Sprintf("document.getElementById('pair-%s')", name)))
	}
	t.Logf("slowest of 10 changes: %v", slowest.Round(time.Millisecond))
	if slowest > 5*time.Second {
		t.Errorf("a change took %v", slowest)
	}

	s.checkScreens("large", "/")

	// Focus stays on a link although the rows around it change.
	s.run(chromedp.Focus(chromedp.CSS("#pair-orders-5 a")))
	s.Set(nodetest.Pair("aaa", nodetest.At("db9001", "db9002", 1), nodetest.Silent("db9001", time.Minute)))
	s.Remove("orders-0")
	s.waitUntil(`document.getElementById("pair-aaa") && !document.getElementById("pair-orders-0")`)
	if at := s.value("document.activeElement.textContent"); at != "orders-5" {
		t.Errorf("the focus has moved to %q", at)
	}

	s.run(chromedp.Navigate(s.address+"/pairs"), chromedp.Focus(chromedp.CSS("input[name=q]")), chromedp.KeyEvent("payroll-0"))
	took := s.waitUntil(heading + `.startsWith("250 of")`)
	t.Logf("search: %v after the last key", took.Round(time.Millisecond))
	if typed := s.value("document.querySelector('input[name=q]').value"); typed != "payroll-0" {
		t.Errorf("the field contains %q", typed)
	}
	s.expectNoConsoleErrors()
}

// TestText checks that text from hosts and users is escaped.
func TestText(t *testing.T) {
	s := open(t)
	const bad = `<img src=x onerror="document.title='run'"><script>document.title='run'</script>`
	p := nodetest.Pair("till", nodetest.Paused, func(p *witnessv1.Pair) {
		p.Pause.Reason = bad
		p.GetHosts()[0].GetReport().Complaint = bad
	})
	s.Set(p)
	s.run(chromedp.Navigate(s.address+"/enter?key=secret"), chromedp.Navigate(s.address+"/pairs?q=till"))
	s.waitUntil(`document.getElementById("pair-till")`) // until then, its page is not found
	s.run(chromedp.Navigate(s.address + "/pairs/till"))
	p = nodetest.Pair("till", nodetest.Paused, func(p *witnessv1.Pair) { p.Pause.Reason = "again " + bad })
	s.Set(p) // arrives through a live update
	s.waitUntil(`document.querySelector(".diagnosis").textContent.includes("again <img")`)
	if s.value(`document.querySelectorAll("#main img, #main script").length`) != "0" || s.value("document.title") == "run" {
		t.Error("user text was interpreted as HTML")
	}
	s.expectNoConsoleErrors()
}

// TestKeyboard checks that everything works without a mouse, and that headings are properly nested.
func TestKeyboard(t *testing.T) {
	s := open(t)
	s.Say("Pause", &witnessv1.PauseResponse{Pair: s.Get("sales-0000")})
	s.run(chromedp.Navigate(s.address+"/enter?key=secret"), chromedp.Navigate(s.address+"/pairs/sales-0000"),
		chromedp.KeyEvent(kb.Tab), chromedp.KeyEvent(kb.Enter)) // skip to the content
	for range 10 {
		if s.run(chromedp.KeyEvent(kb.Tab)); s.value("document.activeElement.textContent") == "Pause failover…" {
			break
		}
	}
	s.run(chromedp.KeyEvent(kb.Enter), chromedp.WaitVisible(chromedp.CSS("form.confirm")))
	s.run(chromedp.Focus(chromedp.CSS("input[name=reason]")), chromedp.KeyEvent("storage"+kb.Enter))
	s.waitUntil(`!document.querySelector("form.confirm") && ` + heading + `.startsWith("sales-0000")`)
	s.waitUntil(`document.querySelector("[role=status]").textContent.includes("was paused")`)
	if len(s.Calls("Pause")) != 1 {
		t.Errorf("%d calls of Pause", len(s.Calls("Pause")))
	}
	for _, path := range []string{"/", "/pairs", "/pairs/sales-0000", "/hosts", "/hosts/db1", "/campaigns", "/campaigns/drain-k3x",
		"/witness", "/incidents"} {
		s.run(chromedp.Navigate(s.address + path))
		levels := s.value(`[...document.querySelectorAll("h1,h2,h3")].map(h => h.tagName[1]).join("")`)
		if !strings.HasPrefix(levels, "1") || strings.Count(levels, "1") != 1 || strings.Contains(levels, "13") {
			t.Errorf("%s: headings of levels %s", path, levels)
		}
		unnamed := s.value(`[...document.querySelectorAll("a,button,input:not([type=hidden]),select")].
			filter(e => !(e.textContent.trim() || e.labels?.length || e.ariaLabel)).length`)
		if unnamed != "0" {
			t.Errorf("%s: %s links or fields have no name", path, unnamed)
		}
	}
	s.expectNoConsoleErrors()
}

// TestCopy copies a command, with and without the clipboard API, and pastes it.
func TestCopy(t *testing.T) {
	s := openWith(t, (*fixture).loadExample)
	s.breakHosts()
	s.run(chromedp.Navigate(s.address + "/enter?key=secret"))
	for section, prepare := range map[string]string{".diagnosis": "0", "#its-connect": "delete Navigator.prototype.clipboard"} {
		s.run(chromedp.Navigate(s.address + "/pairs/orders"))
		command := fmt.Sprintf(`document.querySelector("%s .command code")`, section)
		s.waitUntil(command)
		s.value(prepare)
		s.value(`window.setTimeout = () => {}`) // keeps the confirmation on the button
		want := s.value(command + ".textContent")
		s.run(chromedp.Click(chromedp.CSS(section + " .command button")))
		s.waitUntil(command + `.nextSibling.textContent === "Copied"`)
		s.run(chromedp.Navigate(s.address+"/pairs"), chromedp.Focus(chromedp.CSS("input[name=q]")))
		paste := input.DispatchKeyEventParams{Type: "keyDown", Commands: []string{"paste"}}
		if _, err := chromedp.Call(s.ctx, input.DispatchKeyEvent, paste); err != nil {
			t.Fatal(err)
		}
		s.waitUntil(fmt.Sprintf("document.activeElement.value === %q", want))
	}
	s.expectNoConsoleErrors()
}

// TestDrain drains a host from its page, and checks that progress appears without a reload.
func TestDrain(t *testing.T) {
	s := open(t)
	var left atomic.Int64
	left.Store(1)
	s.Say("StartCampaign", &witnessv1.StartCampaignResponse{Campaign: nodetest.Drain(1)})
	s.Do("ListCampaigns", func(c nodetest.Call, send func(proto.Message) error) error {
		if c.Request.(*witnessv1.ListCampaignsRequest).GetCampaign() == "" { // the host's page, before the drain
			return send(&witnessv1.ListCampaignsResponse{})
		}
		return send(&witnessv1.ListCampaignsResponse{Campaigns: []*witnessv1.Campaign{nodetest.Drain(int(left.Load()))}})
	})
	s.run(chromedp.Navigate(s.address+"/enter?key=secret"), chromedp.Navigate(s.address+"/hosts/db7"),
		chromedp.Click(chromedp.CSS(`a[href$="/drain"]`)), chromedp.WaitVisible(chromedp.CSS("form.confirm")),
		chromedp.Click(chromedp.CSS("button.do")))
	s.waitUntil(heading + ` === "drain of db7" && document.body.textContent.includes("1 of 3 done")`)
	left.Store(2)
	s.waitUntil(`document.body.textContent.includes("2 of 3 done")`)
	if q := s.Calls("StartCampaign"); len(q) != 1 {
		t.Errorf("%d calls", len(q))
	}
	s.expectNoConsoleErrors()
}

func (s *fixture) expectNoConsoleErrors() {
	s.t.Helper()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, text := range s.troubles {
		s.t.Errorf("browser console: %s", text)
	}
}
