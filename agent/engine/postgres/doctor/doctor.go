//go:build linux

package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/checks"
	"github.com/witnessd/witnessd/agent/engine/postgres/drift"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/postmaster"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/agent/engine/postgres/walreport"
)

var _ engine.Examiner = (*examiner)(nil)

// examiner runs the doctor's checks. It neither controls nor watches the server, because an agent may be doing so.
type examiner struct {
	*checks.Checker
	compared *drift.Detector
	acting   *instance.Session
	checking *instance.Session // inherits synchronous_commit, in order to report it

	run  *postmaster.Run // the server, if one runs
	copy bool            // it is in recovery
	// vacant means that a clone is about to replace the data, so fixes inside the database are skipped.
	vacant bool

	engine.Findings
}

// New returns an examiner for the instance. It changes nothing.
func New(inst *instance.Instance) engine.Examiner {
	inst.IgnorePins()
	return newExaminer(inst)
}

func newExaminer(inst *instance.Instance) *examiner {
	x := &examiner{Checker: &checks.Checker{Instance: inst}, compared: drift.New(inst)}
	x.acting = instance.NewSession(inst)
	x.checking = instance.NewSession(inst)
	x.checking.Inherits = "synchronous_commit"
	return x
}

// PrepareForClone applies the fixes that outlast a clone to a primary whose data is about to be replaced. r may be nil.
func PrepareForClone(
	ctx context.Context, inst *instance.Instance, s *instance.Session, r *postmaster.Run, partner string, dry bool,
) []engine.Fix {
	x := &examiner{Checker: &checks.Checker{Instance: inst}, acting: s, run: r, vacant: true}
	return x.Mend(ctx, partner, dry)
}

// Close closes the connections and releases the process handle.
func (x *examiner) Close() {
	if x.run != nil {
		_ = x.run.Release()
	}
	//nolint:forbidigo // An interface without a context; each connection is given 100 ms to say goodbye.
	ctx := context.Background()
	x.acting.Close(ctx)
	x.checking.Close(ctx)
}

// Examine checks everything that the present state allows.
func (x *examiner) Examine(ctx context.Context, partner engine.Partner) []engine.Check {
	x.Findings = nil
	data, why := x.Data()
	x.checkPrograms(ctx, data)
	x.checkDirectories(data, why)
	x.checkConfigFile(ctx, data)
	x.checkSecrets(data)
	x.checkOtherStarters(ctx)
	x.checkInnerDisks()
	x.checkOtherManagers()
	if err := x.connectServer(ctx); err != nil {
		x.Bad("connection", "let "+x.Cfg.Superuser+" in over the socket, by peer or trust (pg_hba.conf: local all "+
			x.Cfg.Superuser+" peer)", "%v", err)
	}
	switch {
	case x.run != nil:
		x.checkServer(ctx, partner.Address)
		x.checkServerLog(ctx)
		x.checkNextStart(ctx)
		x.checkHosts(ctx, partner)
	case data == engine.DataPresent && postmaster.FindPID(x.Cfg.DataDir) == 0:
		x.checkStopped(ctx)
	}
	x.checkTablespaces(partner)
	x.checkFileAccess(ctx, data)
	x.checkSpace(ctx, data, partner.Address)
	if partner.Address != "" {
		x.checkPartner(ctx, partner.Address, data)
	}
	return x.Findings
}

// checkServerLog warns if canceled commit waits could not be counted.
func (x *examiner) checkServerLog(ctx context.Context) {
	why, err := walreport.FindCancelSuppression(ctx, x.query, x.run.PID)
	if err = errors.Join(err, walreport.CheckCancelLog(x.Cfg.DataDir, x.run.PID)); why == "" && err != nil {
		why = firstLine(err)
	}
	if why != "" {
		x.Weak("server log", "log warnings in English to a file: lc_messages = 'C', log_min_messages = warning, "+
			"log_destination = stderr", "%s, so canceled commit waits cannot be counted, and a failover under load "+
			"reports its discarded commits as possibly acknowledged", why)
	}
}

// connectServer finds the running server, if there is one, and connects to it.
func (x *examiner) connectServer(ctx context.Context) error {
	if x.run != nil {
		return nil
	}
	file, err := postmaster.ReadPidFile(x.Cfg.DataDir)
	if err != nil || !postmaster.InDataDir(file.PID, x.Cfg.DataDir) {
		return nil //nolint:nilerr // None runs.
	}
	r, err := postmaster.NewRun(file.PID, postmaster.StartedByAgent(file.PID, x.Cfg.DataDir), nil)
	if err != nil {
		return err
	}
	r.Adopted.Store(x.WasAdopted(r))
	x.copy, err = x.acting.InRecovery(ctx, r)
	if err != nil {
		return errors.Join(err, r.Release())
	}
	x.run = r
	return nil
}

// query runs one statement at the running server.
func (x *examiner) query(ctx context.Context, sql string, args ...string) ([]sqlconn.Row, error) {
	return x.acting.Query(ctx, x.run, sql, args...)
}

// readSetting returns the value of a setting in the running server, or of a start without the agent.
func (x *examiner) readSetting(ctx context.Context, name string) (string, error) {
	if x.run == nil {
		return x.PlainValue(ctx, name)
	}
	rows, err := x.query(ctx, "select current_setting($1)", name)
	if err != nil {
		return "", err
	}
	return rows[0].Text(0), nil
}

// bytesText formats a human-readable size.
func bytesText(n uint64) string {
	value := float64(n)
	unit := 0
	for value >= 1000 && unit < 4 {
		value = value / 1000
		unit = unit + 1
	}
	if unit == 0 {
		return fmt.Sprintf("%d bytes", n)
	}
	return fmt.Sprintf("%.1f %s", value, []string{"", "kB", "MB", "GB", "TB"}[unit])
}

func firstLine(err error) string {
	line, _, _ := strings.Cut(err.Error(), "\n")
	return line
}
