package sqlservertest

import (
	"cmp"
	"context"
	"crypto/tls"
	"sync"
	"time"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// Options configures an instance.
type Options struct {
	Name     string // @@SERVERNAME; "" for sqlN
	Dir      string // everything that survives a crash; "" for a temporary directory of the test's
	Listen   string // where clients connect, host:port; "" for a free port of the loopback
	Endpoint string // the mirroring endpoint, host:port; "" for a free port of the loopback, "none" for no endpoint
	// EndpointRole is PARTNER, WITNESS or ALL; "" for ALL.
	EndpointRole string
	// Ping is how often connections between instances are pinged; 0 for a second, as SQL Server does.
	Ping time.Duration
	// Second is how long a second of PARTNER TIMEOUT takes; 0 for a second.
	Second time.Duration
	// Quiet is how long after its start the instance opens no connections to peers.
	Quiet time.Duration
	// Login is user:password; "" for sa:fake.
	Login string
	// TLS holds an installed certificate. With nil the instance signs a new one at every start, as a stock server does.
	TLS *tls.Config
	// NoTLS makes the instance answer that it does not support encryption.
	NoTLS bool
	// Edition is Developer, Enterprise, Standard, Web or Express; "" for Developer.
	Edition string
	// Version is the product version, such as 15.0.4430.1; "" for one of SQL Server 2022.
	Version string
	// Platform is Linux or Windows; "" for Linux.
	Platform string
	// NoHADR turns availability groups off, as they are after installation.
	NoHADR bool
	// BackupDir is the storage that instances share for backups; "" for none. A path in a statement is never opened.
	BackupDir string
	// Behavior selects among variants of SQL Server's undocumented behavior.
	Behavior model.Behavior
}

// DefaultLogin is the login of an instance whose options name none.
const DefaultLogin = "sa:fake"

// NoEndpoint as Options.Endpoint starts an instance as it is after installation: it needs an endpoint,
// certificates, grants and backups before it can replicate. An instance started with an endpoint needs none of these.
const NoEndpoint = "none"

// Instance is a fake instance. The value stays valid across restarts.
type Instance struct {
	mu  sync.Mutex
	now *run // the latest run, which may have ended
}

// Open starts an instance from its data directory. The caller must close it.
func Open(ctx context.Context, o Options) (*Instance, error) {
	r, err := startRun(ctx, o)
	if err != nil {
		return nil, err
	}
	return &Instance{now: r}, nil
}

func (i *Instance) currentRun() *run {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.now
}

// Name returns @@SERVERNAME.
func (i *Instance) Name() string { return i.currentRun().options.Name }

// Address returns the address at which clients connect, host:port.
func (i *Instance) Address() string { return i.currentRun().address() }

// Endpoint returns the mirroring endpoint as SET PARTNER takes it, TCP://host:port.
func (i *Instance) Endpoint() string {
	return "TCP://" + cmp.Or(i.Model().EndpointAddress(), i.currentRun().options.Endpoint)
}

// Knobs returns the fault injection controls of the current run. Call it again after Restart.
func (i *Instance) Knobs() *Knobs { return i.currentRun().knobs }

// Model returns the model of the current run.
func (i *Instance) Model() *model.Instance { return i.currentRun().model }

// Ended returns a channel that is closed when Close, Crash or SHUTDOWN ends the current run.
func (i *Instance) Ended() <-chan struct{} { return i.currentRun().ended }

// Crash simulates kill -9 and waits until all resources are released.
func (i *Instance) Crash() { i.currentRun().crash() }

// Close stops the instance as SHUTDOWN does.
func (i *Instance) Close() error {
	i.currentRun().crash()
	return nil
}
