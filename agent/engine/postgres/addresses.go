//go:build linux

package postgres

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"slices"
	"time"

	"github.com/witnessd/witnessd/agent/dial"
)

// A partner's name may have several addresses, of which this host reaches only some, and the name server may be gone
// just when it matters. So every way to the partner tries all addresses in one order, and what the name had when it was
// looked up last is kept beside the data directory.

const (
	addressSuffix = ".addresses"
	// lookupPatience is how long a name server may take.
	lookupPatience = time.Second
	// nextAddress is how long an address has for itself before the next one is tried as well.
	nextAddress = 300 * time.Millisecond
)

// known are the addresses of one name, the preferred one first.
type known struct {
	Name      string   `json:"name"`
	Addresses []string `json:"addresses"`
}

func (e *Engine) knownAddresses(name string) []string {
	var k known
	text, err := os.ReadFile(e.cfg.DataDir + addressSuffix)
	if err != nil || json.Unmarshal(text, &k) != nil || k.Name != name {
		return nil
	}
	return k.Addresses
}

func (e *Engine) rememberAddresses(name string, addresses []string) {
	if err := e.beside().WriteBeside(addressSuffix, known{name, addresses}); err != nil {
		e.log.Warn("could not cache the partner's addresses for a DNS outage",
			slog.Any("error", err))
	}
}

// addressesOf are the addresses of a host. The same answer in another order changes nothing.
func (e *Engine) addressesOf(ctx context.Context, host string) ([]string, error) {
	if net.ParseIP(host) != nil {
		return []string{host}, nil
	}
	before := e.knownAddresses(host)
	ctx, cancel := context.WithTimeoutCause(ctx, lookupPatience, errors.New("the name server does not answer"))
	defer cancel()
	found, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil {
		if len(before) == 0 {
			return nil, fmt.Errorf("look up the partner's address: %w", err)
		}
		e.log.WarnContext(ctx, "partner's name not looked up; its last addresses are used", slog.String("name", host),
			slog.Any("addresses", before), slog.Any("error", err))
		found = before
	}
	found = slices.Compact(slices.Sorted(slices.Values(found)))
	if slices.Equal(found, slices.Sorted(slices.Values(before))) {
		return before, nil
	}
	return found, nil
}

// prefer puts the address that has answered in front, so that PostgreSQL's programs, which try one after the other, do
// not begin with a dead one.
func (e *Engine) prefer(host string, answered net.Addr) {
	all := e.knownAddresses(host)
	tcp, ok := answered.(*net.TCPAddr)
	if !ok {
		return
	}
	if i := slices.Index(all, tcp.IP.String()); i > 0 {
		e.rememberAddresses(host, slices.Insert(slices.Delete(all, i, i+1), 0, tcp.IP.String()))
	}
}

// dialFirst connects to the first of several addresses that answers. Each has a moment for itself, so that the same one
// is taken as long as it answers.
func dialFirst(ctx context.Context, network string, addresses []string, port string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result, len(addresses))
	var failed []error
	next := time.NewTimer(0)
	defer next.Stop()
	for begun := 0; len(failed) < len(addresses); {
		select {
		case <-next.C:
			address := net.JoinHostPort(addresses[begun], port)
			go func() {
				conn, err := dial.Context(ctx, network, address)
				results <- result{conn, err}
			}()
			if begun++; begun < len(addresses) {
				next.Reset(nextAddress)
			}
		case r := <-results:
			if r.err == nil {
				go func() { // Those that answer later.
					for range begun - len(failed) - 1 {
						if late := <-results; late.conn != nil {
							_ = late.conn.Close()
						}
					}
				}()
				return r.conn, nil
			}
			if failed = append(failed, r.err); begun < len(addresses) {
				next.Reset(0)
			}
		}
	}
	return nil, errors.Join(failed...)
}
