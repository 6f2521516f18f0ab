//go:build linux

package instance

import (
	"crypto/tls"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/witnessd/witnessd/agent/background"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/servercert"
	"github.com/witnessd/witnessd/internal/agentfile"
)

// Instance is a MariaDB installation on this host. Its methods are safe for concurrent use.
type Instance struct {
	cfg       conf.Config
	user      dbuser.User
	options   optionCache
	unmanaged atomic.Bool                     // the gate was removed, and background checks must not restore it
	arguments atomic.Pointer[[]savedArgument] // nil while their file is unreadable
	logFile   atomic.Value                    // string; see LogFile
	hasLogKey bool                            // log_file is set

	passwords background.Reader[string] // by file
	tlsConfig background.Reader[*tls.Config]

	certificates   *servercert.Store
	pinFiles       background.Reader[[]byte] // by address
	pins           sync.Map                  // address -> Pin
	partnerAtStart string                    // Meta.Partner when this agent started

	gateMu  sync.Mutex // held while the restart gate changes
	metaMu  sync.Mutex // held while the metadata file changes
	stampMu sync.Mutex // held while the stamps are changed
}

// New validates cfg and checks that the server is installed. It changes nothing.
func New(cfg conf.Config) (*Instance, error) {
	if err := cfg.Validate(); err != nil {
		return nil, fmt.Errorf("configuration of the mariadb engine: %w", err)
	}
	user, err := dbuser.Lookup(cfg.OSUser, "MariaDB")
	if err != nil {
		return nil, err
	}
	cfg.DataDir, err = datadir.Resolve(cfg.DataDir)
	if err != nil {
		return nil, fmt.Errorf("data_dir: %w", err)
	}
	if cfg.Advertise == "" {
		cfg.Advertise = cfg.Listen
	}
	hasLogKey := cfg.LogFile != ""
	if !hasLogKey {
		cfg.LogFile = cfg.DataDir + ".log"
	}
	if _, err := FindProgram(cfg.BinDir, ServerProgram); err != nil {
		return nil, err
	}
	in := &Instance{cfg: cfg, user: user, hasLogKey: hasLogKey}
	in.certificates = servercert.NewStore(cfg.DataDir+agentfile.TLS, user)
	in.partnerAtStart = in.ReadMeta().Partner
	_ = in.loadArguments() // CheckArguments retries, and reports the error.
	return in, nil
}

// Config returns the configuration, with the data directory resolved and derived defaults filled in.
func (in *Instance) Config() conf.Config { return in.cfg }

// User returns the OS user that runs the server.
func (in *Instance) User() dbuser.User { return in.user }

// Manage allows the restart gate to be written again after RemoveGate.
func (in *Instance) Manage() { in.unmanaged.Store(false) }
