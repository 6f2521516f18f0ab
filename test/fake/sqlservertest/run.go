package sqlservertest

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"sync"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
	"github.com/witnessd/witnessd/test/fake/sqlservertest/tds"
	"github.com/witnessd/witnessd/test/testenv"
)

// run is one run of an instance, from its start to its end.
type run struct {
	options  Options // with the ports that it got
	password string
	user     string
	model    *model.Instance
	server   *tds.Server
	knobs    *Knobs

	serving sync.WaitGroup
	mu      sync.Mutex
	listen  net.Listener // nil while the port is closed
	totals  totals
	over    bool
	ended   chan struct{}
}

// startRun starts an instance from its data directory.
func startRun(ctx context.Context, o Options) (*run, error) {
	// An instance closes and reopens its ports, so they must stay reserved in between.
	for _, address := range []*string{&o.Listen, &o.Endpoint} {
		if *address != "" {
			continue
		}
		var err error
		if *address, err = testenv.FreeAddress(); err != nil {
			return nil, err
		}
	}
	if o.Login == "" {
		o.Login = DefaultLogin
	}
	i := &run{options: o, ended: make(chan struct{})}
	i.user, i.password, _ = strings.Cut(o.Login, ":")
	endpoint := o.Endpoint
	if endpoint == NoEndpoint {
		endpoint = ""
	}
	host, _, err := net.SplitHostPort(o.Listen)
	if err != nil {
		return nil, fmt.Errorf("the clients' address of %s: %w", o.Name, err)
	}
	certificate, err := o.serverTLS()
	if err != nil {
		return nil, err
	}
	m, err := model.Open(model.Options{
		Name: o.Name, Dir: filepath.Join(o.Dir, "databases"), Endpoint: endpoint, EndpointRole: o.EndpointRole,
		Ping: o.Ping, Second: o.Second, Quiet: o.Quiet,
		Host: host, Edition: o.Edition, Version: o.Version, Platform: o.Platform, NoHADR: o.NoHADR, Behavior: o.Behavior,
		Login: o.Login, BackupDir: o.BackupDir,
	})
	if err != nil {
		return nil, err
	}
	i.model = m
	i.knobs = newKnobs(m, func(open bool) error { return i.setListener(ctx, open) })
	i.server = &tds.Server{Name: o.Name, Login: i.newSession, Gate: i.knobs.waitWhileHung, TLS: certificate}
	if err := i.setListener(ctx, true); err != nil {
		return nil, errors.Join(err, m.Close())
	}
	if endpoint != "" {
		i.options.Endpoint = m.EndpointAddress()
	}
	return i, nil
}

// setListener opens or closes the clients' port.
func (i *run) setListener(ctx context.Context, open bool) error {
	i.mu.Lock()
	defer i.mu.Unlock()
	switch {
	case i.over || open == (i.listen != nil):
		return nil
	case !open:
		err := i.listen.Close()
		i.listen = nil
		return err
	}
	l, err := net.Listen("tcp", i.options.Listen)
	if err != nil {
		return fmt.Errorf("open the clients' port of %s: %w", i.options.Name, err)
	}
	i.listen, i.options.Listen = l, l.Addr().String()
	i.serving.Go(func() {
		//nolint:errcheck // it ends when the listener is closed; clients see everything else
		i.server.Serve(ctx, l)
	})
	return nil
}

func (i *run) address() string {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.options.Listen
}

// crash ends the run. Acknowledged commits are already on disk, so a clean shutdown leaves the same state.
func (i *run) crash() {
	i.mu.Lock()
	first := !i.over
	i.over = true
	l := i.listen
	i.listen = nil
	i.mu.Unlock()
	if !first {
		<-i.ended
		return
	}
	if l != nil {
		//nolint:errcheck // the port is gone either way
		l.Close()
	}
	// Disconnect clients first, so that they see a closed connection instead of missing databases.
	i.server.Drop()
	i.model.Crash()
	i.server.Close()
	i.serving.Wait()
	close(i.ended)
}
