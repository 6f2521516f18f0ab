package witnessd_test

import (
	"crypto/tls"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
	"github.com/witnessd/witnessd/test/fake/identitytest"
)

// leaseLeft returns how long a primary's agent may still serve on its last lease, under the default policy.
func (h *host) leaseLeft() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return 3*time.Second - 300*time.Millisecond - time.Since(h.leased)
}

// wantLeased fails the test if the primary is ever without a lease during the given time.
func (h *host) wantLeased(what string, during time.Duration) {
	h.w.t.Helper()
	for start := time.Now(); time.Since(start) < during; time.Sleep(10 * time.Millisecond) {
		if left := h.leaseLeft(); left <= 0 {
			h.w.t.Fatalf("%s: host %s has no lease any more, its sessions ended with %v", what, h.name, h.sessionErrors())
		}
	}
}

// certSerial returns the serial number of the certificate that a node presents now.
func (w *world) certSerial(id string) string {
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

// TestRotation replaces the nodes' certificates, then the CA and all certificates, as in docs/guides/certificates.md.
// Meanwhile agents hold leases, one of them through a follower. No lease is lost, and new certificates alone end
// no session.
func TestRotation(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		p := newPKI(t, "house")
		w := (&world{t: t, pki: p}).startNodes("n1", "n2", "n3")
		leader := w.waitLeader()
		w.createSales(leader)
		a := w.startAgent("a", append([]string{w.anyFollower()}, w.ids...)...)
		b := w.startAgent("b", leader)
		w.untilArmed()
		w.waitUntil("the primary has a lease", time.Second, func() bool { return a.leaseCount() > 0 })
		a.wantLeased("before", 5*time.Second)

		for _, one := range p.certsOfKinds(identity.Node) {
			before := w.certSerial(one.who.Name)
			p.house.Replace(one.files, one.who, p.valid)
			a.wantLeased("new certificate of "+one.who.Name, 5*time.Second)
			if w.certSerial(one.who.Name) == before {
				t.Errorf("%s presents its old certificate", one.who.Name)
			}
		}
		if ends := append(a.sessionErrors(), b.sessionErrors()...); len(ends) > 0 {
			t.Errorf("sessions ended with %v", ends)
		}

		former, next := p.house, p.house.Successor()
		everybody := func(what string, change func(*issuedCert)) {
			t.Helper()
			for _, one := range p.certsOfKinds(identity.Node, identity.Host, identity.User) {
				change(one)
				one.Reload(t.Context())
				a.wantLeased(what, 200*time.Millisecond)
			}
			a.wantLeased(what, 5*time.Second)
		}
		everybody("both CAs are trusted", func(one *issuedCert) { identitytest.Trust(one.files, former, next) })
		p.house = next
		everybody("certificates of the new CA", func(one *issuedCert) { next.Replace(one.files, one.who, p.valid) })
		everybody("only the new CA is trusted", func(one *issuedCert) { identitytest.Trust(one.files, next) })
		if got := w.getPair(w.waitLeader()); got.GetEpoch() != 1 || !got.GetFailoverReady() {
			t.Errorf("afterwards: %v", got)
		}
	})
}

// certsOfKinds returns the issued certificates of the given kinds.
func (p *testPKI) certsOfKinds(kinds ...identity.Kind) []*issuedCert {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(p.known), func(one *issuedCert) bool { return !slices.Contains(kinds, one.who.Kind) })
}
