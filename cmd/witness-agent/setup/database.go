package setup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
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
	sqlserversetup "github.com/witnessd/witnessd/agent/engine/sqlserver/setup"
	"github.com/witnessd/witnessd/agent/state"
	"github.com/witnessd/witnessd/internal/cmdline"
)

// runDatabase sets up an engine that the registry can discover: PostgreSQL or MariaDB.
func (s *setup) runDatabase(ctx context.Context) error {
	c, text, err := s.planConfig(ctx)
	if err != nil {
		return err
	}
	if err := s.checkIdentity(c); err != nil {
		return err
	}
	if err := s.promptIfEmpty("the other host of the pair", "--partner", &s.partner); err != nil {
		return err
	}
	_, port, _ := net.SplitHostPort(c.Instances[0].Listen())
	partner := sqlserversetup.WithPort(s.partner, port)
	planned, err := s.vacateMirror(ctx, c, partner, true) // Refusals come before the first change.
	if err != nil {
		return err
	}
	if err := s.saveConfig(c, text); err != nil {
		return err
	}
	if err := s.enroll(ctx, c); err != nil {
		return err
	}
	if err := s.recoverRole(ctx, c, partner); err != nil {
		return err
	}
	if s.rejoins != "" {
		if planned, err = s.vacateMirror(ctx, c, partner, true); err != nil {
			return err
		}
	}
	if s.dryRun {
		return s.printPlan(ctx, c, partner, planned)
	}
	done, err := s.vacateMirror(ctx, c, partner, false)
	if err == nil {
		// runDoctor retries the fixes that fail, and reports them with a remedy.
		done = append(done, slices.DeleteFunc(s.applyFixes(ctx, c.Instances, partner), hasFailed)...)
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

// Prepare applies the fixes to a configured host's running server, and fails unless the host is then ready for a pair.
func Prepare(ctx context.Context, c config.Config, partner string, out io.Writer) error {
	s := setup{out: out, unattended: true}
	_, port, _ := net.SplitHostPort(c.Instances[0].Listen())
	partner = sqlserversetup.WithPort(partner, port)
	s.printChanges(slices.DeleteFunc(s.applyFixes(ctx, c.Instances, partner), hasFailed))
	return s.runDoctor(ctx, c, partner)
}

func hasFailed(f engine.Fix) bool { return f.Err != nil }

// printPlan ends a dry run. vacated are all changes to an instance whose data would be moved away.
func (s *setup) printPlan(ctx context.Context, c config.Config, partner string, vacated []engine.Fix) error {
	others := slices.Clone(c.Instances)
	if mirror, err := s.selectMirror(c); err == nil && len(vacated) > 0 {
		others = slices.DeleteFunc(others, func(i config.Instance) bool { return i.Name == mirror.Name })
	}
	planned := append(vacated, s.applyFixes(ctx, others, partner)...)
	s.printChanges(planned)
	s.printLine("agent: would create %s and %s if they are missing, and run doctor", c.StateDir, c.RunDir)
	if s.start {
		s.printLine("agent: would be started, and enabled at boot")
	}
	for _, i := range c.Instances {
		if support := i.Spec().Setup; support != nil && support.Effects != nil {
			s.printLine("once %s is in a pair:\n  - %s", i.Name, strings.Join(support.Effects(ctx), "\n  - "))
		}
	}
	if slices.ContainsFunc(planned, hasFailed) {
		return errors.New("nothing was changed; the list is incomplete until you fix what is marked WOULD FAIL")
	}
	s.printLine("nothing was changed")
	return nil
}

// planConfig loads the existing configuration, or returns a new one with its text.
func (s *setup) planConfig(ctx context.Context) (c config.Config, text string, err error) {
	if c, err = config.Load(s.path); err == nil {
		s.reportKeptConfig(c)
		return c, "", checkNoOtherManager(c)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return c, "", cmdline.WrapUsage(err)
	}
	database, err := s.selectDatabase(ctx)
	if err != nil {
		return c, "", err
	}
	if text, err = s.renderConfig(ctx, database); err != nil {
		return c, "", err
	}
	if c, err = config.Parse([]byte(text)); err != nil {
		return c, "", cmdline.WrapUsage(fmt.Errorf("the flags do not produce a valid configuration: %w", err))
	}
	c.File = s.path
	return c, text, checkNoOtherManager(c)
}

// saveConfig writes the text from planConfig, if there is one.
func (s *setup) saveConfig(c config.Config, text string) error {
	if text == "" {
		return nil
	}
	verb := "wrote"
	if s.dryRun {
		verb = "would write"
	} else if err := s.writeConfig(text); err != nil {
		return err
	}
	s.printLine("configuration: %s %s, for the database in %s", verb, s.path, c.Instances[0].Spec().DataDir)
	return nil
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
func (s *setup) selectDatabase(ctx context.Context) (config.Instance, error) {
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
	case len(found) == 0 && s.dataDir != "":
		return config.Instance{}, fmt.Errorf("no database found in %s: give the absolute path of a PostgreSQL data "+
			"directory, or start the MariaDB server first", s.dataDir)
	case len(found) == 0:
		return config.Instance{}, errors.New("no PostgreSQL or MariaDB database was found on this host: install the " +
			"server and initialize a database (Debian's packages do both), also on the future mirror")
	case s.dataDir != "":
		return config.Instance{},
			cmdline.WrapUsage(fmt.Errorf("no database found in %s; the data directories are %s", s.dataDir,
				strings.Join(dirs, ", ")))
	case len(found) > 1:
		if isDefault := found[0].Spec().Setup.IsDefault; isDefault != nil && isDefault(ctx) {
			break
		}
		if err := s.promptIfEmpty("the data directory, one of "+strings.Join(dirs, ", "), "--data-dir",
			&s.dataDir); err != nil {
			return config.Instance{}, err
		}
		return s.selectDatabase(ctx)
	}
	return found[0], nil
}

// renderConfig fills in the annotated configuration for a database.
func (s *setup) renderConfig(ctx context.Context, database config.Instance) (string, error) {
	values, err := s.hostValues()
	if err != nil {
		return "", err
	}
	address := cmp.Or(s.address, s.host)
	spec := database.Spec()
	if spec.Setup.Inspect != nil {
		ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
		defer cancel()
		if inspected, err := spec.Setup.Inspect(ctx); err == nil {
			spec = inspected
		} else { // The remedy may be an edit of the configuration, so that must be written.
			s.printLine("configuration: could not ask the server, so only its files are used: %s", engine.OneLine(err.Error()))
		}
	}
	if len(spec.Setup.Settings) > 0 {
		settings, err := json.Marshal(spec.Setup.Settings)
		if err != nil {
			return "", err
		}
		values["instances."+spec.Section+".settings"] = string(settings)
	}
	_, port, _ := net.SplitHostPort(spec.Listen)
	keys := spec.Setup.Values
	keys["listen"], keys["advertise"] = spec.Listen, net.JoinHostPort(address, port)
	if len(s.virtualIPs) > 0 { // The server must accept connections to whichever address this host has.
		values["instances.vip.addresses"], keys["listen"], keys["listen_addresses"] = yamlList(s.virtualIPs), ":"+port, ""
	}
	for key, value := range keys {
		values["instances."+spec.Section+"."+key] = strconv.Quote(value)
	}
	return s.fillExample(spec.Example, values)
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
	return config.Instance{}, cmdline.WrapUsage(fmt.Errorf("%s has instances in %s; choose the mirror with --data-dir",
		s.path, strings.Join(dirs, ", ")))
}

// vacateMirror clears the data directory for a clone of the partner, unless the instance is already in a pair.
func (s *setup) vacateMirror(ctx context.Context, c config.Config, partner string, dry bool) ([]engine.Fix, error) {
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
		if dry { // Every run begins with a dry one.
			s.printLine("database: already in pair %s; left unchanged", file.Name)
		}
		return nil, nil
	}
	spec := i.Spec()
	if spec.Setup == nil {
		return nil, cmdline.UsageErrorf("--mirror does not support engine %s of instance %s", i.Engine, i.Name)
	}
	return spec.Setup.Vacate(ctx, partner, s.setAside, dry)
}

// prepareTimeout bounds the changes to one instance, so that a database which hangs does not hang the command.
const prepareTimeout = time.Minute

// applyFixes applies each instance's fixes. A dry run only returns them.
func (s *setup) applyFixes(ctx context.Context, instances []config.Instance, partner string) (done []engine.Fix) {
	for _, i := range instances {
		examiner, err := i.Examiner()
		if err != nil {
			done = append(done, engine.Fix{What: "examine instance " + i.Name, Err: err})
		} else if examiner != nil {
			ctx, cancel := context.WithTimeout(ctx, prepareTimeout)
			done = append(done, examiner.Mend(ctx, partner, s.dryRun)...)
			cancel()
			examiner.Close()
		}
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
	bad := false
	alone := false
	for _, f := range found {
		switch {
		case strings.HasSuffix(f.Check, ": partner") && f.Result != doctor.Good && !s.mirror:
			alone = true // Expected until the partner is set up, or until it admits a replica that was added.
		case s.unattended && f.Result == doctor.Weak: // Most concern the adoption of this server, which is about to stop.
		case f.Result != doctor.Good:
			left = append(left, f)
			bad = bad || f.Result == doctor.Bad
		case strings.HasSuffix(f.Check, ": fixed"):
			left = append(left, f) // It has succeeded at the second attempt.
		}
	}
	if err := PrintFindings(s.out, left); err != nil {
		return err
	}
	if bad {
		return errors.New("this host is not ready: fix the checks marked \"error\", then repeat this command")
	}
	s.printLine("this host is ready")
	switch {
	case s.unattended:
	case s.rejoins != "":
		s.printLine("next, once the agent runs: witnessctl pair show %s", s.rejoins)
	case s.replica:
		s.printLine("next, once the agent runs: witnessctl replica add PAIR --host %s --wait, with --spare if it "+
			"may replace the mirror", host)
	case alone:
		s.printLine("next: prepare %s with this command, --mirror and a token of its own", s.partner)
	}
	return nil
}
