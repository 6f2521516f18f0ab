package witnessd_test

import (
	"bufio"
	"context"
	"html"
	"io"
	"net"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/test/need"
)

// TestReadOnlyConsole: a follower's console shows the leader's data, is read-only, and rejects other sites. It is off
// without http.console.
func TestReadOnlyConsole(t *testing.T) {
	need.Time(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := (&world{t: t, pki: newPKI(t, "house")}).startNodes("n1", "n2", "n3")
		w.waitLeader()
		follower := w.anyFollower()
		client := &http.Client{Transport: &http.Transport{
			DialContext: func(ctx context.Context, _, address string) (net.Conn, error) {
				return w.net.Host("wall").Dial(ctx, follower+address[strings.LastIndex(address, ":"):])
			},
		}}
		defer client.CloseIdleConnections()
		get := func(host, path string) (int, string) {
			r, err := client.Get("http://" + host + ":7402" + path)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Body.Close()
			body, err := io.ReadAll(r.Body)
			if err != nil {
				t.Fatal(err)
			}
			return r.StatusCode, string(body)
		}
		if code, _ := get(follower, "/"); code != http.StatusNotFound {
			t.Errorf("without http.console: status %d", code)
		}
		client.CloseIdleConnections()
		w.stop(follower)
		c := w.nodeConfig(follower)
		c.HTTP.Console = true
		w.run(follower, c)
		time.Sleep(5 * time.Second)
		if code, page := get(follower, "/"); code != http.StatusOK || !strings.Contains(page, "3 of 3 voting nodes are up") {
			t.Errorf("status %d:\n%s", code, page)
		}
		if code, _ := get("evil.example", "/"); code != http.StatusMisdirectedRequest {
			t.Errorf("by another name: status %d", code)
		}
		if code, body := get(follower, "/metrics"); code != http.StatusOK || !strings.Contains(body, "witnessd_term") {
			t.Errorf("metrics: status %d", code)
		}

		if code, page := get(follower, "/campaigns"); code != http.StatusOK || !strings.Contains(page, "No campaign is in progress") {
			t.Errorf("campaigns: status %d:\n%s", code, page)
		}
		if code, _ := get(follower, "/hosts/a/drain"); code != http.StatusNotFound {
			t.Errorf("a host can be drained from the read-only dashboard: status %d", code)
		}

		w.createSales(follower)
		a, b := w.startAgent("a", w.ids...), w.startAgent("b", w.ids...)
		w.untilArmed()
		a.setSilent(true)
		w.waitUntil("b serves", 10*time.Second, func() bool { return b.leaseCount() > 0 })
		time.Sleep(2 * time.Second)
		_, list := get(follower, "/")
		link := regexp.MustCompile(`href="(/incidents/[^"]+)">failover to b<`).FindStringSubmatch(list)
		if link == nil {
			t.Fatalf("no incident report for the failover:\n%s", list)
		}
		_, account := get(follower, html.UnescapeString(link[1]))
		for _, text := range []string{
			"b became primary of sales", "lease of a ended", "<dd>every lease", "s without a primary, no loss known",
			"b is synchronized; armed", "Failover finished", "Write downtime", "– n1, n2, n3</title>",
		} {
			if !strings.Contains(account, text) {
				t.Errorf("%q is not in the incident report:\n%s", text, account)
			}
		}

		r, err := client.Get("http://" + follower + ":7402/changes")
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		lines, start := bufio.NewReader(r.Body), time.Now()
		for time.Since(start) < time.Minute {
			if _, err := lines.ReadString('\n'); err != nil {
				t.Fatalf("the update stream ended after %v: %v", time.Since(start), err)
			}
		}

		for _, id := range w.ids {
			if id != follower {
				w.stop(id)
			}
		}
		time.Sleep(15 * time.Second)
		_, page := get(follower, "/pairs/sales")
		for _, text := range []string{"stored state", "the recorded primary is b", "incident report", `class="states"`} {
			if !strings.Contains(page, text) {
				t.Errorf("without a quorum, %q is not on the pair's page:\n%s", text, page)
			}
		}
	})
}
