// Drivers checks the connection strings in docs/guides/clients.md with the real drivers. It connects clients to a
// pair, pulls the primary's cable and leaves it out, and measures when each client can write again. Run it as root
// from the module's root: make drivers.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/test/fleet"
	"github.com/witnessd/witnessd/test/internal/manual"
)

func main() {
	engine := flag.String("engine", "postgres", "postgres or mariadb")
	slack := flag.Int("slack", 1, "multiplies the time within which clients must write again")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, *engine, time.Duration(*slack)*recoveryTimeout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "FAILED:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, engine string, limit time.Duration) error {
	sql, ok := dialects[engine]
	if !ok {
		return fmt.Errorf("engine %q is neither postgres nor mariadb", engine)
	}
	page, err := manual.Read("docs/guides/clients.md")
	if err != nil {
		return err
	}
	f, err := fleet.Start(ctx, fleet.Options{
		Engine: engine, Pairs: []string{"app"}, Namespaces: true, Gates: engine == "mariadb",
	})
	if err != nil {
		return err
	}
	defer f.Close()
	ctx, stopClients := context.WithTimeout(ctx, 10*time.Minute)
	defer stopClients()
	if _, err := f.WaitArmed(ctx, 3*time.Minute); err != nil {
		return err
	}
	primary, mirror, err := f.Pairs[0].Primary()
	if err != nil {
		return err
	}
	if engine == "postgres" {
		_, errUser := primary.SQL(ctx, "CREATE USER app")
		_, errDatabase := primary.SQL(ctx, "CREATE DATABASE app OWNER app")
		if err := errors.Join(errUser, errDatabase); err != nil {
			return err
		}
	}
	plain, errPlain := f.NewClientMachine("plain")
	tuned, errTuned := f.NewClientMachine("tuned")
	if err := errors.Join(errPlain, errTuned); err != nil {
		return err
	}
	if err := applyKernelSettings(page, tuned); err != nil {
		return err
	}
	// The primary is listed first, which is the worst case: every new connection starts with the lost host.
	b := &builder{page: page, dir: f.Dir(), hosts: strings.NewReplacer("db1", ipOf(primary), "db2", ipOf(mirror))}
	drivers, err := b.drivers(ctx, engine)
	if err != nil {
		return err
	}
	s := &scenario{sql: sql, plain: plain, tuned: tuned}
	if err := s.connect(ctx, drivers); err != nil {
		return err
	}
	if _, err := f.WaitArmed(ctx, time.Minute); err != nil {
		return err
	}
	return s.pullCable(ctx, primary, limit)
}

func ipOf(h *fleet.Host) string {
	ip, _, _ := net.SplitHostPort(h.Database)
	return ip
}
