// Command fakesql runs a fake SQL Server instance as a process, for tests: see package sqlservertest. It is a
// model built from documentation, not SQL Server.
//
// It prints one line, "ready", with its addresses, once it accepts logins. SIGTERM and SIGINT stop it as SHUTDOWN
// does; kill -9 simulates a crash.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/witnessd/witnessd/test/fake/sqlservertest"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := serve(ctx, os.Args[1:], os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "fakesql:", err)
		os.Exit(1)
	}
}

func read(args []string) (sqlservertest.Options, error) {
	var s sqlservertest.Options
	flags := flag.NewFlagSet("fakesql", flag.ContinueOnError)
	flags.StringVar(&s.Dir, "dir", "", "data directory")
	flags.StringVar(&s.Name, "name", "FAKESQL", "@@SERVERNAME")
	flags.StringVar(&s.Listen, "listen", "127.0.0.1:1433", "where clients connect, host:port")
	flags.StringVar(&s.Endpoint, "endpoint", sqlservertest.NoEndpoint, "mirroring endpoint, host:port, or none")
	flags.StringVar(&s.EndpointRole, "endpoint-role", "ALL", "PARTNER, WITNESS or ALL")
	flags.DurationVar(&s.Ping, "ping", time.Second, "how often partners are pinged")
	flags.DurationVar(&s.Second, "second", time.Second, "how long a second of PARTNER TIMEOUT takes")
	flags.DurationVar(&s.Quiet, "quiet", 0, "delay after startup before connecting to partners")
	flags.StringVar(&s.Login, "login", sqlservertest.DefaultLogin, "user:password")
	flags.StringVar(&s.Edition, "edition", "", "Developer (the default), Enterprise, Standard, Web or Express")
	flags.StringVar(&s.Version, "version", "", "product version, such as 15.0.4430.1 (default: one of SQL Server 2022)")
	flags.StringVar(&s.Platform, "platform", "", "Linux (the default) or Windows")
	flags.StringVar(&s.BackupDir, "backup-dir", "", "directory that instances share for backups")
	hadr := flags.Bool("hadr", true, "availability groups are enabled")
	flags.Func("behavior", `fields of model.Behavior as a JSON object, such as {"Name":true}`, func(text string) error {
		decoder := json.NewDecoder(strings.NewReader(text))
		decoder.DisallowUnknownFields()
		return decoder.Decode(&s.Behavior)
	})
	if err := flags.Parse(args); err != nil {
		return s, err
	}
	s.NoHADR = !*hadr
	if s.Dir == "" {
		return s, errors.New("--dir is required: each instance needs its own directory")
	}
	return s, nil
}

func serve(ctx context.Context, args []string, out io.Writer) error {
	s, err := read(args)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return fmt.Errorf("make the instance's directory: %w", err)
	}
	instance, err := sqlservertest.Open(ctx, s)
	if err != nil {
		return err
	}
	defer instance.Close()
	// Write the PID, for callers that start the process in the background.
	number := []byte(strconv.Itoa(os.Getpid()) + "\n")
	if err := os.WriteFile(filepath.Join(s.Dir, "fakesql.pid"), number, 0o600); err != nil {
		return fmt.Errorf("write the PID file: %w", err)
	}
	//nolint:errcheck // who does not read this line finds out by asking the port
	fmt.Fprintf(out, "ready clients=%s endpoint=%s\n", instance.Address(), instance.Endpoint())
	select {
	case <-ctx.Done():
		return instance.Close()
	case <-instance.Ended():
		return nil
	}
}
