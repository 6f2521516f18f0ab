package fence

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/lease"
	"github.com/witnessd/witnessd/internal/sys/clock"
)

// selfTestOpenTimeout is how long the spare port stays open in the self-test.
const selfTestOpenTimeout = 300 * time.Millisecond

var errBusy = errors.New("this host was so busy that the port had closed again before it was used")

// TryKernel tests whether the kernel fence works on this host. It uses a spare port on 127.0.0.1 and a separate
// table named after table, and takes about half a second. Its errors include a remedy: [ErrNotPermitted],
// [ErrNoTables], [ErrNoExpression], [ErrDoesNotCut].
func TryKernel(ctx context.Context, table string) error {
	return tryKernel(ctx, newNetRules(fmt.Sprintf("%s_%d", table, os.Getpid()), 0))
}

func tryKernel(ctx context.Context, r *netRules) error {
	var config net.ListenConfig
	listener, err := config.Listen(ctx, "tcp4", "127.0.0.1:0")
	if err != nil {
		return fmt.Errorf("test the kernel fence: listen on a spare port: %w", err)
	}
	defer listener.Close()
	go serveEcho(listener)
	local := netip.MustParseAddrPort(listener.Addr().String())
	s := Service{Name: "trial", Addresses: []netip.Addr{local.Addr()}, Port: local.Port()}
	err = r.runSelfTest(ctx, s, local.String())
	for try := 1; try < startTries && shouldRepeatSelfTest(err); try++ {
		err = r.runSelfTest(ctx, s, local.String())
	}
	if errors.Is(err, ErrNoTables) || errors.Is(err, ErrNotPermitted) {
		return fmt.Errorf("test the kernel fence: %w", errors.Join(err, r.dropConn()))
	}
	return errors.Join(err, r.removeTable())
}

func shouldRepeatSelfTest(err error) bool {
	return errors.Is(err, errTokenOut) || errors.Is(err, errBusy) || errors.Is(err, errNoAnswer)
}

// serveEcho runs an echo server until the listener is closed.
func serveEcho(l net.Listener) {
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			_, _ = io.Copy(c, c)
		}()
	}
}

// runSelfTest verifies that a connection works while the port is open, and is cut on expiry.
func (r *netRules) runSelfTest(ctx context.Context, s Service, address string) error {
	err := r.installRules(func() plan { return plan{states: []state{{service: s}}} })
	if err != nil {
		return fmt.Errorf("install the rules: %w", err)
	}
	dialer := net.Dialer{Timeout: time.Second}
	if c, err := dialer.DialContext(ctx, "tcp4", address); err == nil {
		return fmt.Errorf("a closed port lets a client in: %w", errors.Join(ErrDoesNotCut, c.Close()))
	}
	closes := clock.Boot[lease.Instant]().Add(selfTestOpenTimeout - shortestOpening)
	if err := r.renew(func() []state { return []state{{service: s, left: selfTestOpenTimeout}} }); err != nil {
		return fmt.Errorf("open the port: %w", err)
	}
	refused := func(err error) error {
		closed := errors.Is(err, unix.ECONNREFUSED) || errors.Is(err, unix.ECONNRESET)
		if closed && clock.Boot[lease.Instant]() >= closes {
			return fmt.Errorf("%w (%w)", errBusy, err)
		}
		return err
	}
	c, err := dialer.DialContext(ctx, "tcp4", address)
	if err != nil {
		return fmt.Errorf("connect to the open port (does another firewall close it?): %w", refused(err))
	}
	defer c.Close()
	// A lost packet must not make reads hang.
	late := time.AfterFunc(selfTestOpenTimeout+time.Second, func() { _ = c.Close() })
	defer late.Stop()
	const every = 20 * time.Millisecond
	for spent := time.Duration(0); spent < 2*selfTestOpenTimeout; spent += every {
		if err := ping(c); err != nil && spent == 0 {
			return fmt.Errorf("send through the open port: %w", refused(err))
		} else if err != nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(every):
		}
	}
	return fmt.Errorf("a connection was still open %v after it should have been cut: %w",
		selfTestOpenTimeout, ErrDoesNotCut)
}

func ping(c net.Conn) error {
	if _, err := c.Write([]byte{1}); err != nil {
		return err
	}
	_, err := io.ReadFull(c, make([]byte, 1))
	return err
}
