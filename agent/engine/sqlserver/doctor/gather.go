package doctor

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/availability"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

const (
	// readTimeout bounds the reading of one instance, so that one that hangs leaves time for the others.
	readTimeout = 10 * time.Second
	dialTimeout = 3 * time.Second
)

// system abstracts the examiner's operating system queries.
type system struct {
	findInstalled  func() ([]service.Installed, error)
	inspectService func(context.Context, service.Config) serviceFacts
	kernel         func() string
}

// gatherFacts observes the host, the local instance, and the instances that it replicates with.
func (e *Examiner) gatherFacts(ctx context.Context, partner engine.Partner) facts {
	// The instance's configuration accepts the certificate that the partner's agent reports, as a running agent does.
	own := sqlserver.NewInstance(e.config, nil, discardLog())
	own.Compare(partner)
	f := facts{settings: e.settings, host: e.gatherHost(ctx), partnerReported: partner.Description != nil}
	f.local = e.readInstance(ctx, own.Client)

	var parallel sync.WaitGroup
	if partner.Address != "" {
		parallel.Go(func() { f.partner = e.readInstance(ctx, sqlserver.NewClient(own.Config, partner.Address)) })
	}
	if address := thirdAddress(f.config, f.peers()); address != "" {
		parallel.Go(func() { f.third = e.readInstance(ctx, sqlserver.NewConfigurationReplicaClient(own.Config, address)) })
	}
	if len(f.pairGroups()) > 0 {
		parallel.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, readTimeout)
			defer cancel()
			f.groupProblems, f.groupProblemsErr = availability.Problems(ctx, own.Config, f.lease)
		})
	}
	urls := f.witnessURLs()
	for _, p := range f.peers() {
		urls = append(urls, p.url)
	}
	f.unreachable = dialAll(ctx, urls)
	if f.local.isReachable() && e.config.Connect != "" {
		f.listenErr = e.tryListen(ctx, f.local.Name)
	}
	if f.local.isReachable() && e.mode != sqlserver.ModeRescue {
		f.listeners, f.listenersErr = readListeners(ctx, own.Config)
	}
	parallel.Wait()
	for _, database := range e.config.Probe {
		f.probes = append(f.probes, readProbe(ctx, own.Config, database, f.local, f.partner))
	}
	return f
}

// thirdAddress returns where the agent logs in to the configuration-only replica, or "".
func thirdAddress(config sqlserver.Config, peers []peer) string {
	at := slices.IndexFunc(peers, func(p peer) bool { return p.configurationOnly })
	if config.ConfigurationReplica != "" || at < 0 {
		return config.ConfigurationReplica
	}
	address, _ := sqlserver.DialAddress(peers[at].url) // the check of the endpoint reports a malformed URL
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return ""
	}
	return net.JoinHostPort(host, strconv.Itoa(service.DefaultPort))
}

// readInstance reads an instance and closes the client.
func (e *Examiner) readInstance(ctx context.Context, client *sqlserver.Client) instance {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	defer client.Close()
	i := instance{address: client.Address()}
	i.Server, i.err = Inspect(ctx, client)
	if i.err != nil {
		return i
	}
	if recipe.NeedsSysadmin(e.mode) && !i.Sysadmin {
		i.stateErr = errHidden
		return i
	}
	i.State, i.stateErr = ReadState(ctx, client, i.Server)
	return i
}

func readProbe(ctx context.Context, config sqlserver.Config, database string, instances ...instance) probe {
	p := probe{database: database}
	at := slices.IndexFunc(instances, func(i instance) bool { return i.isKnown() && i.Writable(database) })
	if at < 0 {
		return p
	}
	p.on = &instances[at]
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	client := sqlserver.NewClient(config, p.on.address)
	defer client.Close()
	p.rows, p.err = ProbeRows(ctx, client, database)
	return p
}

// ProbeRows returns the number of rows in a database's probe table. It fails unless the login may update them.
func ProbeRows(ctx context.Context, client *sqlserver.Client, database string) (int, error) {
	row, err := oneRow(client.Admin(ctx, tsql.ProbeRows(database)))
	if err == nil {
		_, err = client.Admin(ctx, tsql.ProbePermission(database))
	}
	return asInt(row["n"]), err
}

// tryListen checks that the listen address, whose port the fence closes, leads to the instance that the agent drives.
func (e *Examiner) tryListen(ctx context.Context, name string) error {
	config := e.config
	config.Connect = ""
	client := sqlserver.NewClient(config, config.ConnectAddress())
	defer client.Close()
	server, err := client.Server(ctx)
	if err == nil && server.Name != name {
		err = fmt.Errorf("instance %s answers there, not %s", server.Name, name)
	}
	return err
}

// dialAll connects to endpoints and disconnects at once.
func dialAll(ctx context.Context, urls []string) map[string]error {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	urls = slices.Compact(slices.Sorted(slices.Values(urls)))
	errs := make([]error, len(urls))
	var parallel sync.WaitGroup
	for n, url := range urls {
		parallel.Go(func() { errs[n] = dialEndpoint(ctx, url) })
	}
	parallel.Wait()
	results := map[string]error{}
	for n, url := range urls {
		results[url] = errs[n]
	}
	return results
}

func dialEndpoint(ctx context.Context, url string) error {
	address, err := sqlserver.DialAddress(url)
	if err != nil {
		return err
	}
	conn, err := socket.Dial(ctx, "tcp", address)
	if err != nil {
		return err
	}
	return conn.Close()
}

func (e *Examiner) gatherHost(ctx context.Context) hostFacts {
	h := hostFacts{kernel: e.system.kernel()}
	// Windows has access lists in place of modes; the check of the files at rest covers the agent's directory.
	if info, err := os.Stat(e.config.PasswordFile); err == nil && runtime.GOOS != "windows" {
		h.passwordFileOpen = info.Mode().Perm()&0o077 != 0
	}
	if e.mode == sqlserver.ModeRescue {
		return h
	}
	h.service = e.system.inspectService(ctx, e.config.Service)
	all, err := e.system.findInstalled()
	name := cmp.Or(e.config.Service.WindowsService, e.config.Service.Unit)
	if i, ok := findByName(all, strings.TrimSuffix(name, ".service"), func(i service.Installed) string {
		return strings.TrimSuffix(i.Service, ".service")
	}); ok {
		h.installed = &i
	}
	h.installedErr = err
	return h
}

func inspectService(ctx context.Context, config service.Config) serviceFacts {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	s, err := service.Open(config, discardLog())
	if err != nil {
		return serviceFacts{err: err}
	}
	defer s.Close()
	process, err := s.Look(ctx)
	if err == nil {
		err = service.CheckControl(ctx, s)
	}
	return serviceFacts{err: err, running: process.Running, pid: process.PID, starters: service.StartWarnings(ctx, s)}
}

// kernelRelease returns the release of a Linux kernel, and "" on other systems.
func kernelRelease() string {
	if runtime.GOOS != "linux" {
		return ""
	}
	release, err := os.ReadFile("/proc/sys/kernel/osrelease")
	if err != nil {
		return "unknown"
	}
	return strings.TrimSpace(string(release))
}
