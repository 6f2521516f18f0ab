package container

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/witnessd/witnessd/agent/certificate"
	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/cmd/witness-agent/setup"
	"github.com/witnessd/witnessd/internal/cmdline"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

const (
	retryInterval  = time.Second
	requestTimeout = 15 * time.Second
)

// host is a container before its agent starts.
type host struct {
	options
	log     io.Writer
	image   image
	volume  volume
	c       config.Config
	db      database
	dataDir string
}

// prepareHost makes the container ready for the agent. A host that is or was in a pair needs nobody else for that.
func prepareHost(ctx context.Context, o options, log io.Writer) error {
	h := &host{options: o, log: log}
	if err := h.configure(); err != nil {
		return cmdline.WrapUsage(err)
	}
	if err := h.await(ctx, "a certificate", h.enroll); err != nil {
		return err
	}
	i := h.db.instance
	_, hasEpoch, err := h.db.store.Epoch(i.Name).Load()
	if err != nil || hasEpoch || filesys.MayExist(filepath.Join(h.dataDir, i.Spec().Setup.PairedMarker)) {
		return nil //nolint:nilerr // The agent reports a damaged file, with its remedy.
	}
	if o.mirror || h.db.isUnmanaged() {
		return nil
	}
	var evidence string
	if err := h.await(ctx, "confirmation that this host is in no pair", func(ctx context.Context) (err error) {
		evidence, err = pairFinder{h.c, h.partner}.findPair(ctx)
		return err
	}); err != nil {
		return err
	}
	if evidence != "" {
		printLine(log, "this host's pair exists, so no database is initialized; the agent takes its role from the witness")
		return nil
	}
	if !filesys.MayExist(filepath.Join(h.dataDir, h.image.dataMarker())) {
		if err := h.initialize(ctx); err != nil {
			return fmt.Errorf("initialize the database: %w", err)
		}
	}
	return h.withServer(ctx, h.dataDir, func(s server) error {
		if err := h.image.admitAgents(ctx, s); err != nil {
			return err
		}
		return setup.Prepare(ctx, h.c, h.partner, log)
	})
}

// await retries a step that depends on other containers, and logs each new reason. It gives up on a usage error.
func (h *host) await(ctx context.Context, what string, try func(context.Context) error) error {
	for logged := ""; ; {
		attempt, cancel := context.WithTimeout(ctx, requestTimeout)
		err := try(attempt)
		cancel()
		if err == nil || cmdline.IsUsageError(err) {
			return err
		}
		if why := engine.OneLine(err.Error()); why != logged {
			logged = why
			printLine(h.log, "waiting for %s: %s", what, why)
		}
		if err := clock.Sleep(ctx, retryInterval); err != nil {
			return err
		}
	}
}

// enroll reads the token anew for each attempt, so that a spent or expired one can be replaced.
func (h *host) enroll(ctx context.Context) error {
	switch {
	case filesys.MayExist(h.c.TLS.Cert):
		return nil
	case h.tokenFile == "":
		return cmdline.WrapUsage(fmt.Errorf("%s does not exist: pass --token-file, with the output of \"witnessctl token "+
			"create --host %s\"", h.c.TLS.Cert, h.c.Host))
	}
	token, err := setup.ReadToken(strings.NewReader(""), h.tokenFile)
	if err == nil {
		err = filesys.Remove(h.c.TLS.Key) // An attempt that was killed leaves a key without a certificate.
	}
	if err != nil {
		return err
	}
	who, err := certificate.Enroll(ctx, h.c, token)
	if err == nil {
		printLine(h.log, "enrolled as %s", who.URI())
	}
	return err
}

// checkCapabilities names what the container lacks. The agent itself fails if the kernel has no nf_tables.
func checkCapabilities(level string) error {
	var sets [2]unix.CapUserData
	if err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &sets[0]); err != nil {
		return fmt.Errorf("read this process's capabilities: %w", err)
	}
	lacks := func(capability uint) bool { return sets[0].Effective&(1<<capability) == 0 }
	if os.Geteuid() != 0 {
		return errors.New("the container must run as root, which starts the database as its own user: remove --user")
	}
	var missing []error
	if lacks(unix.CAP_NET_ADMIN) && (level == config.FenceKernel || level == config.FenceAuto) {
		missing = append(missing, errors.New("the fence needs the capability NET_ADMIN: add it (cap_add, --cap-add), or "+
			"accept a weaker fence with --fence watchdog; see docs/reference/fencing.md"))
	}
	if lacks(unix.CAP_SYS_PTRACE) {
		missing = append(missing, errors.New("the agent needs the capability SYS_PTRACE to find the database's "+
			"processes: add it (cap_add, --cap-add)"))
	}
	return errors.Join(missing...)
}
