package health

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/agent/warning"
)

func TestReach(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var tries atomic.Int32
		var failure atomic.Pointer[error]
		fail := func(err error) { failure.Store(&err) }
		fail(nil)
		r := &partnerProbe{changed: func() {}, wake: make(chan struct{}, 1), probe: func(context.Context, reachTarget) error {
			tries.Add(1)
			time.Sleep(time.Millisecond)
			return *failure.Load()
		}}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { defer close(done); r.run(ctx) }()
		after := func(d time.Duration, want string) {
			t.Helper()
			synctest.Sleep(d)
			got := ""
			for _, w := range r.currentWarnings() {
				got += fmt.Sprintf("%s not-ready=%v blocks=%v", w.Code, w.NotReady, w.BlocksSwitchover)
			}
			if got != want {
				t.Errorf("warnings: %q, want %q", got, want)
			}
		}
		const moment = 10 * time.Millisecond
		const detection = reachInterval + reachRetryDelay + moment
		after(2*reachInterval, "")
		if n := tries.Load(); n > 0 {
			t.Errorf("%d attempts without a target", n)
		}

		mirror := reachTarget{peer: lease.Peer{Host: "db2", ServiceAddress: "db2:5432"}}
		r.setTarget(mirror)
		after(0, "checks_pending not-ready=true blocks=true")
		after(moment, "")
		fail(errors.New("no route to host"))
		after(reachInterval, "") // one failure is retried before it is reported
		after(reachRetryDelay, "mirror_unreachable not-ready=true blocks=true")
		if text := r.currentWarnings()[0].Text; !strings.Contains(text, "db2:5432") || !strings.Contains(text, "no route") {
			t.Errorf("the warning does not name address and cause: %q", text)
		}
		fail(fmt.Errorf("%w: certificate expired", engine.ErrLoginRefused))
		after(detection, "replication_login_refused not-ready=false blocks=true")

		fail(&warning.PartnerError{Kind: warning.PartnerBusy, Text: "db2 has no free WAL sender"})
		after(detection, "partner_busy not-ready=false blocks=true")
		before := tries.Load()
		fail(errors.New("no route to host"))
		for tries.Load() == before {
			time.Sleep(moment)
		}
		after(moment, "partner_busy not-ready=false blocks=true") // a finding does not count as a first failure
		fail(fmt.Errorf("%w: certificate expired", engine.ErrLoginRefused))

		primary := mirror
		primary.primary = true
		r.setTarget(primary)
		after(0, "")
		after(detection, "replication_login_refused not-ready=false blocks=false")
		fail(errors.New("no route to host"))
		after(detection, "primary_unreachable not-ready=false blocks=false")
		fail(nil)
		after(detection, "")
		cancel()
		<-done
	})
}

func TestKnock(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if err := probePort(t.Context(), nil, l.Addr().String()); err != nil {
		t.Error(err)
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	if probePort(t.Context(), nil, l.Addr().String()) == nil {
		t.Error("a closed port can be reached")
	}
}
