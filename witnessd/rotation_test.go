package witnessd_test

import (
	"crypto/tls"
	"slices"
	"testing"
	"time"

	"github.com/witnessd/witnessd/internal/identitytest"
	"github.com/witnessd/witnessd/proto/identity"
	"github.com/witnessd/witnessd/test/virtualtime"
)

// leaseLeft is how long a primary's agent may serve on the lease that it got last, by the default policy.
func (h *host) leaseLeft() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return 3*time.Second - 300*time.Millisecond - time.Since(h.leased)
}

// serves fails the test if the primary is without a lease at any moment of some time.
func (h *host) serves(what string, during time.Duration) {
	h.w.t.Helper()
	for start := time.Now(); time.Since(start) < during; time.Sleep(10 * time.Millisecond) {
		if left := h.leaseLeft(); left <= 0 {
			h.w.t.Fatalf("%s: host %s has no lease any more, its sessions ended with %v", what, h.name, h.ends())
		}
	}
}

// certificate is the serial number of what a node shows to those who connect now.
func (w *world) certificate(id string) string {
	w.t.Helper()
	raw, err := w.net.Host("client").Dial(w.t.Context(), id+":7401")
	if err != nil {
		w.t.Fatal(err)
	}
	c := tls.Client(raw, &tls.Config{InsecureSkipVerify: true, NextProtos: []string{identity.HTTP2}})
	defer c.Close()
	if err := c.HandshakeContext(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
	return c.ConnectionState().PeerCertificates[0].SerialNumber.String()
}

// TestRotation replaces the nodes' certificates, then the authority and everybody's certificates, as docs/security.md
// says, while agents with certificates of their own hold leases, one of them through a follower. No lease is lost, and
// new certificates alone end no session.
func TestRotation(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		p := newParties(t, "house")
		w := (&world{t: t, parties: p}).begin("n1", "n2", "n3")
		leader := w.leader()
		w.createSales(leader)
		a := w.host("a", append([]string{w.follower()}, w.ids...)...)
		b := w.host("b", leader)
		w.untilArmed()
		w.until("the primary has a lease", time.Second, func() bool { return a.granted() > 0 })
		a.serves("before", 5*time.Second)

		for _, one := range p.all(identity.Node) {
			before := w.certificate(one.who.Name)
			p.house.Replace(one.files, one.who, p.valid)
			a.serves("new certificate of "+one.who.Name, 5*time.Second)
			if w.certificate(one.who.Name) == before {
				t.Errorf("%s shows its former certificate", one.who.Name)
			}
		}
		if ends := append(a.ends(), b.ends()...); len(ends) > 0 {
			t.Errorf("sessions ended with %v", ends)
		}

		former, next := p.house, p.house.Successor()
		everybody := func(what string, change func(*party)) {
			t.Helper()
			for _, one := range p.all(identity.Node, identity.Host, identity.User) {
				change(one)
				one.Reload(t.Context())
				a.serves(what, 200*time.Millisecond)
			}
			a.serves(what, 5*time.Second)
		}
		everybody("both authorities are trusted", func(one *party) { identitytest.Trust(one.files, former, next) })
		p.house = next
		everybody("certificates of the next authority", func(one *party) { next.Replace(one.files, one.who, p.valid) })
		everybody("the next authority alone is trusted", func(one *party) { identitytest.Trust(one.files, next) })
		if got := w.pair(w.leader()); got.GetEpoch() != 1 || !got.GetFailoverReady() {
			t.Errorf("afterwards: %v", got)
		}
	})
}

// all are the parties of some kinds.
func (p *parties) all(kinds ...identity.Kind) []*party {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.known), func(one *party) bool { return !slices.Contains(kinds, one.who.Kind) })
}
