package fence

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/lease"
)

// withheldClients are clients whose answer, "x", is withheld in the socket of a server that has exited.
type withheldClients struct {
	*testNetwork
	k       *Kernel
	clients []net.Conn
}

func longLease() Right { return Right{Until: now().Add(waitTimeout)} }

// startAgent replaces the Kernel, as a restart of the agent does.
func (w *withheldClients) startAgent(r Right, dial func(KernelOptions) (ruleset, error)) {
	if w.k != nil {
		_ = w.k.close()
	}
	o := w.kernelOptions()
	o.Services, o.dial = []StartService{{Service: w.newService("main"), Right: r}}, dial
	w.k = w.openKernel(o)
}

func (w *withheldClients) awaitKernel(what string, ok func(Shown) bool) {
	w.t.Helper()
	eventually(w.t, what, func() bool {
		list, err := newNetRules(table, int(w.host.file.Fd())).showTable()
		return err == nil && ok(list[0])
	})
}

func newWithheldClients(t *testing.T, dial func(KernelOptions) (ruleset, error)) *withheldClients {
	w := &withheldClients{testNetwork: newTestNetwork(t)}
	w.startAgent(longLease(), dial)
	server := w.host.startServer(servicePort)
	w.k.SetAnswers("main", lease.AnswersWithheld)
	w.k.Open("main", longLease())
	w.awaitKernel("withheld", func(s Shown) bool { return s.Withheld })
	for to, from := range map[netip.Addr]*testHost{
		w.host.ip4: w.client, w.host.ip6: w.client, netip.MustParseAddr("127.0.0.1"): w.host,
	} {
		c, err := from.dial(netip.AddrPortFrom(to, servicePort)) // packets without data pass
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if _, err := io.WriteString(server.acceptedConn(t, c), "x"); err != nil {
			t.Fatal(err)
		}
		w.clients = append(w.clients, c)
	}
	if !w.partner.canReach(w.host.addrPort(servicePort)) {
		t.Error("replication does not pass")
	}
	server.stop()
	w.wantSilence()
	return w
}

func (w *withheldClients) wantSilence() {
	w.t.Helper()
	for _, c := range w.clients {
		_ = c.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		if got, err := io.ReadAll(c); len(got) > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			w.t.Fatalf("%v read %q, %v while answers are withheld", c.LocalAddr(), got, err)
		}
	}
}

// wantAnswer checks what the clients receive until their connections end, and that new clients are served.
func (w *withheldClients) wantAnswer(want string) {
	w.t.Helper()
	w.awaitKernel("open", func(s Shown) bool { return s.Open && !s.Withheld })
	for _, c := range w.clients {
		_ = c.(*net.TCPConn).SetKeepAliveConfig(net.KeepAliveConfig{Enable: true, Idle: time.Second})
		_ = c.SetReadDeadline(time.Now().Add(waitTimeout))
		if got, err := io.ReadAll(c); string(got) != want || errors.Is(err, os.ErrDeadlineExceeded) {
			w.t.Errorf("%v read %q, %v; want %q", c.LocalAddr(), got, err, want)
		}
	}
	w.host.startServer(servicePort)
	if !w.client.canReach(w.host.addrPort(servicePort)) {
		w.t.Error("a new client is not served")
	}
}

func TestKernelWithholds(t *testing.T) {
	for name, c := range map[string]struct {
		end  func(w *withheldClients)
		want string
	}{
		"delivered": {func(w *withheldClients) { w.k.SetAnswers("main", lease.AnswersDelivered) }, "x"},
		"exposed":   {func(w *withheldClients) { w.k.Open("main", Right{Endless: true}) }, "x"},
		"discarded": {func(w *withheldClients) { w.k.SetAnswers("main", lease.AnswersDiscarded) }, ""},
		"mirror":    {func(w *withheldClients) { w.k.OpenForReads("main", longLease().Until) }, ""},
		"fenced and reopened": {func(w *withheldClients) {
			_ = w.k.Shut("main")
			w.k.Open("main", Right{Endless: true})
		}, ""},
		"restart within the lease": {func(w *withheldClients) {
			w.startAgent(longLease(), nil)
			w.k.Open("main", longLease())
			w.wantSilence()
			if !w.k.Withholds("main") {
				w.t.Error("the new agent does not know that answers are withheld")
			}
			w.k.SetAnswers("main", lease.AnswersDelivered)
		}, "x"},
		"restart after the lease": {func(w *withheldClients) {
			w.startAgent(Right{Until: now().Add(100 * time.Millisecond)}, nil)
			_ = w.k.close()
			w.awaitKernel("closed", func(s Shown) bool { return !s.Open })
			w.startAgent(Right{}, nil)
			w.k.OpenForReads("main", longLease().Until)
		}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWithheldClients(t, nil)
			c.end(w)
			w.wantAnswer(c.want)
		})
	}
}

// rulesWithoutDestroy is a kernel without CONFIG_INET_DIAG_DESTROY.
type rulesWithoutDestroy struct{ ruleset }

func (rulesWithoutDestroy) destroySockets(Service) error { return unix.EOPNOTSUPP }

func TestKernelWithholdsWithoutDestroy(t *testing.T) {
	w := newWithheldClients(t, func(o KernelOptions) (ruleset, error) {
		rules, err := openRuleset(o)
		return rulesWithoutDestroy{rules}, err
	})
	w.k.OpenForReads("main", longLease().Until)
	w.wantAnswer("")
}
