package witnessd_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/witnessd/witnessd/internal/identity"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/need"
)

// openSession begins an agent's session.
func openSession(ctx context.Context, t *testing.T, c *grpc.ClientConn, host string) witnessv1.AgentService_SessionClient {
	t.Helper()
	s, err := witnessv1.NewAgentServiceClient(c).Session(ctx)
	if err == nil {
		err = s.Send(&witnessv1.SessionRequest{Message: &witnessv1.SessionRequest_Hello{
			Hello: &witnessv1.Hello{Host: host, AgentId: "agent-" + host, Start: "1"}}})
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func asBeat(m *witnessv1.Heartbeat) *witnessv1.SessionRequest {
	return &witnessv1.SessionRequest{Message: &witnessv1.SessionRequest_Heartbeat{Heartbeat: m}}
}

// sessionError returns the error that ends a session.
func sessionError(s witnessv1.AgentService_SessionClient) error {
	for {
		if _, err := s.Recv(); err != nil {
			return err
		}
	}
}

// TestFloodOfHeartbeats: a flooding host is refused, and a new session does not reset its quota.
func TestFloodOfHeartbeats(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		c := w.dialAs(w.anyFollower(), identity.Identity{Kind: identity.Host, Name: "a"}, w.pki)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for session, most := range []int{3000, 100} {
			s := openSession(ctx, t, c, "a")
			for i := range most {
				if s.Send(asBeat(&witnessv1.Heartbeat{Sequence: uint64(i + 1)})) != nil {
					break // the session has ended; Recv returns the reason
				}
			}
			wantReason(t, sessionError(s), "TOO_MANY_HEARTBEATS")
			if n := w.countRejections("heartbeats"); n != float64(session+1) {
				t.Errorf("%v sessions are counted, want %d", n, session+1)
			}
		}
	})
}

// TestLargeHeartbeats: a host that floods many sessions with 1 MiB heartbeats is throttled. Another agent on the
// same follower loses no answer and no lease.
func TestLargeHeartbeats(t *testing.T) {
	need.Time(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		good := w.startAgent("a", w.anyFollower())
		w.startAgent("b", w.waitLeader())
		w.untilArmed()
		large := &witnessv1.Heartbeat{}
		for i := range 250 {
			large.Pairs = append(large.Pairs, &witnessv1.PairReport{
				Member:    &witnessv1.Member{Host: "x", Instance: fmt.Sprint("db", i), Engine: "demo"},
				Complaint: strings.Repeat("x", 4000),
			})
		}
		const lasts = 3 * time.Second
		ctx, cancel := context.WithTimeout(t.Context(), lasts)
		defer cancel()
		sent := make(chan int)
		const sessions = 4
		for range sessions {
			c := w.dial(good.via[0], "x")
			defer c.Close()
			s := openSession(ctx, t, c, "x")
			go func() {
				n := 0
				for s.Send(asBeat(large)) == nil {
					n++
				}
				sent <- n
			}()
		}
		leases, ended := good.leaseCount(), len(good.sessionErrors())
		all := 0
		for range sessions {
			all += <-sent
		}
		if all < 170 || all > 205 {
			t.Errorf("%d MiB of heartbeats in %v, want 64 and 40 a second", all, lasts)
		}
		if got := good.leaseCount() - leases; got < 5 || len(good.sessionErrors()) != ended {
			t.Errorf("the other agent got %d leases in %v, want 2 a second; sessions ended: %v",
				got, lasts, good.sessionErrors()[ended:])
		}
		if w.countRejections("heartbeats") == 0 {
			t.Error("no rejection was counted")
		}
	})
}

// TestSessionsOfOneHost: sessions per host and node are limited, without affecting other hosts.
func TestSessionsOfOneHost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, "n1")
		w.waitLeader()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var all []witnessv1.AgentService_SessionClient
		for range 16 {
			s := openSession(ctx, t, w.conn("n1"), "a")
			if _, err := s.Recv(); err != nil {
				t.Fatal(err)
			}
			all = append(all, s)
		}
		wantReason(t, sessionError(openSession(ctx, t, w.conn("n1"), "a")), "TOO_MANY_SESSIONS")
		if n := w.countRejections("sessions"); n != 1 {
			t.Errorf("%v sessions are counted, want 1", n)
		}
		for _, s := range append(all[:1], openSession(ctx, t, w.conn("n1"), "b")) {
			if err := s.Send(asBeat(&witnessv1.Heartbeat{Sequence: 1})); err != nil {
				t.Fatal(err)
			}
			for answered := false; !answered; {
				m, err := s.Recv()
				if err != nil {
					t.Fatal(err)
				}
				answered = m.GetAnswer() != nil
			}
		}
	})
}

// TestEnrolmentRate: enrollments above the rate limit must retry, and their tokens stay valid.
func TestEnrolmentRate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		w := newTLSWorld(t)
		const hosts = 30
		var asked []*witnessv1.EnrollRequest
		for i := range hosts {
			host := fmt.Sprint("db", i)
			made, err := w.enrollClient("n1").CreateToken(t.Context(), &witnessv1.CreateTokenRequest{Host: host})
			if err != nil {
				t.Fatal(err)
			}
			asked = append(asked, &witnessv1.EnrollRequest{Host: host, Token: made.GetToken(), Request: newCertRequest(t, newKey(t))})
		}
		before := w.countRejections("enrolment")
		c := witnessv1.NewEnrollServiceClient(w.dialAnonymous(w.anyFollower()))
		var late []*witnessv1.EnrollRequest
		for _, r := range asked {
			if _, err := c.Enroll(t.Context(), r); err != nil {
				wantReason(t, err, "TOO_MANY_ENROLMENTS")
				late = append(late, r)
			}
		}
		if len(late) < 8 || len(late) > 10 {
			t.Errorf("%d of %d hosts were refused, want all but 20 at once", len(late), hosts)
		}
		if n := w.countRejections("enrolment") - before; n != float64(len(late)) {
			t.Errorf("%v are counted, want %d", n, len(late))
		}
		time.Sleep(10 * time.Second)
		for _, r := range late {
			if _, err := c.Enroll(t.Context(), r); err != nil {
				t.Errorf("%s, later: %v", r.GetHost(), err)
			}
		}
	})
}
