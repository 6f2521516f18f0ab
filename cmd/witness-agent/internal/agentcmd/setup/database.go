package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/doctor"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tools"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/cmd/witness-agent/internal/agentcmd/cmdio"
	"github.com/witnessd/witnessd/deploy"
)

// runDatabase sets up an engine that the registry can discover: PostgreSQL or MariaDB.
func (s *setup) runDatabase(ctx context.Context) error {
	c, err := s.ensureConfig()
	if err != nil {
		return err
	}
	if err := s.enroll(ctx, c); err != nil {
		return err
	}
	if err := s.promptIfEmpty("the other host of the pair", "--partner", &s.partner); err != nil {
		return err
	}
	_, port, _ := net.SplitHostPort(c.Instances[0].Listen())
	partner := tools.WithPort(s.partner, port)
	done, err := s.vacateMirror(ctx, c, partner)
	if err == nil {
		done = append(done, applyFixes(ctx, c, partner)...)
	}
	s.printChanges(done)
	if err != nil {
		return err
	}
	if err := s.runDoctor(ctx, c, partner); err != nil {
		return err
	}
	return s.startAgent(ctx, s.out, s.path, s.start)
}

// ensureConfig loads the existing configuration, or writes a new one.
func (s *setup) ensureConfig() (config.Config, error) {
	c, err := config.Load(s.path)
	if err == nil {
		s.reportKeptConfig(c)
		return c, checkNoOtherManager(c)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return c, cmdio.UsageError(err)
	}
	database, err := s.selectDatabase()
	if err != nil {
		return c, err
	}
	text, err := s.renderConfig(database)
	if err != nil {
		return c, err
	}
	if c, err = config.Parse([]byte(text)); err != nil {
		return c, cmdio.UsageError(fmt.Errorf("the flags do not produce a valid configuration: %w", err))
	}
	if err := checkNoOtherManager(c); err != nil {
		return c, err
	}
	if err := s.writeConfig(text); err != nil {
		return c, err
	}
	s.printLine("configuration: wrote %s, for the database in %s", s.path, database.Spec().DataDir)
	c.File = s.path
	return c, nil
}

// checkNoOtherManager fails if another failover manager controls an instance. It comes before the first change, and
// before the token is used up.
func checkNoOtherManager(c config.Config) error {
	for _, i := range c.Instances {
		if s := i.Spec().Setup; s != nil && s.CheckNoOtherManager != nil {
			if err := s.CheckNoOtherManager(); err != nil {
				return fmt.Errorf("nothing was changed: %w. See \"Coming from Patroni\" in the manual", err)
			}
		}
	}
	return nil
}

// selectDatabase chooses among the discovered databases, prompting if necessary.
func (s *setup) selectDatabase() (config.Instance, error) {
	found, err := s.find()
	if err != nil {
		return config.Instance{}, err
	}
	// Without --data-dir, consider only the first engine: a MariaDB beside PostgreSQL often belongs to other
	// software.
	if s.dataDir == "" && len(found) > 0 {
		preferred := found[0].Engine
		found = slices.DeleteFunc(found, func(i config.Instance) bool { return i.Engine != preferred })
	}
	var dirs []string
	for _, i := range found {
		if i.Spec().DataDir == filepath.Clean(s.dataDir) {
			return i, nil
		}
		dirs = append(dirs, i.Spec().DataDir)
	}
	switch {
	case len(found) == 0:
		return config.Instance{}, errors.New("no PostgreSQL or MariaDB database was found on this host: install the " +
			"server and initialize a database (Debian's packages do both), also on the future mirror")
	case s.dataDir != "":
		return config.Instance{},
			cmdio.UsageError(fmt.Errorf("no database found in %s; the data directories are %s", s.dataDir,
				strings.Join(dirs, ", ")))
	case len(found) > 1:
		if err := s.promptIfEmpty("the data directory, one of "+strings.Join(dirs, ", "), "--data-dir",
			&s.dataDir); err != nil {
			return config.Instance{}, err
		}
		return s.selectDatabase()
	}
	return found[0], nil
}

// renderConfig fills in the annotated configuration for a database.
func (s *setup) renderConfig(database config.Instance) (string, error) {
	values, err := s.hostValues()
	if err != nil {
		return "", err
	}
	address := cmp.Or(s.address, s.host)
	_, port, _ := net.SplitHostPort(database.Listen())
	spec := database.Spec()
	keys := spec.Setup.Values
	keys["listen"], keys["advertise"] = database.Listen(), net.JoinHostPort(address, port)
	for key, value := range keys {
		values["instances."+spec.Section+"."+key] = strconv.Quote(value)
	}
	return deploy.Fill(spec.Example, values)
}

// selectMirror returns the instance that --mirror applies to: the one that --data-dir selects, or the only one. It
// never guesses, because that could stop an unrelated database.
func (s *setup) selectMirror(c config.Config) (config.Instance, error) {
	if s.dataDir == "" && len(c.Instances) == 1 {
		return c.Instances[0], nil
	}
	var dirs []string
	for _, i := range c.Instances {
		dir := i.Spec().CurrentDataDir()
		if s.dataDir != "" && filepath.Clean(dir) == filepath.Clean(s.dataDir) {
			return i, nil
		}
		dirs = append(dirs, dir)
	}
	return config.Instance{}, cmdio.UsageError(fmt.Errorf("%s has instances in %s; choose the mirror with --data-dir",
		s.path, strings.Join(dirs, ", ")))
}

// vacateMirror clears the data directory for a clone of the partner, unless the instance is already in a pair.
func (s *setup) vacateMirror(ctx context.Context, c config.Config, partner string) ([]engine.Fix, error) {
	if !s.mirror && !s.replica {
		return nil, nil
	}
	i, err := s.selectMirror(c)
	if err != nil {
		return nil, err
	}
	if file, known, err := state.In(c.StateDir, c.RunDir).Epoch(i.Name).Load(); err != nil {
		return nil, err
	} else if known {
		s.printLine("database: already in pair %s; left unchanged", file.Name)
		return nil, nil
	}
	spec := i.Spec()
	if spec.Setup == nil {
		return nil, cmdio.UsageError(fmt.Errorf("--mirror does not support engine %s of instance %s", i.Engine, i.Name))
	}
	return spec.Setup.Vacate(ctx, partner, s.setAside)
}

// prepareTimeout bounds the changes to one instance, so that a database which hangs does not hang the command.
const prepareTimeout = time.Minute

// applyFixes applies each instance's fixes and returns those that succeeded. runDoctor retries the others and reports
// them with a remedy.
func applyFixes(ctx context.Context, c config.Config, partner string) (done []engine.Fix) {
	for _, i := range c.Instances {
		examiner, err := i.Examiner()
		if err != nil || examiner == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
		changes := examiner.Mend(ctx, partner, false)
		cancel()
		examiner.Close()
		done = append(done, slices.DeleteFunc(changes, func(m engine.Fix) bool { return m.Err != nil })...)
	}
	return done
}

// runDoctor runs the doctor, and prints what is left for the administrator.
func (s *setup) runDoctor(ctx context.Context, c config.Config, partner string) error {
	options := doctor.Options{Fix: true, Partners: map[string]string{"": partner}}
	return s.printOutcome(c.Host, doctor.Examine(ctx, c, options))
}

// printOutcome prints the findings that matter and the next step. It fails if the host is not ready.
func (s *setup) printOutcome(host string, found []doctor.Finding) error {
	var left []doctor.Finding
	bad, alone := false, false
	for _, f := range found {
		switch {
		case strings.HasSuffix(f.Check, ": partner") && f.Result != doctor.Good && !s.mirror:
			alone = true // Expected until the partner is set up, or until it admits a replica that was added.
		case f.Result != doctor.Good:
			left = append(left, f)
			bad = bad || f.Result == doctor.Bad
		case strings.HasSuffix(f.Check, ": fixed"):
			left = append(left, f) // It has succeeded at the second attempt.
		}
	}
	if err := cmdio.PrintFindings(s.out, left); err != nil {
		return err
	}
	if bad {
		return errors.New("this host is not ready: fix the checks marked \"error\", then repeat this command")
	}
	s.printLine("this host is ready")
	switch {
	case s.replica:
		s.printLine("next, once the agent runs: witnessctl replica add PAIR --host %s --wait, with --spare if it "+
			"may replace the mirror", host)
	case alone:
		s.printLine("next: prepare %s with this command, --mirror and a token of its own", s.partner)
	}
	return nil
}
