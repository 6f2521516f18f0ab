package setup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/doctor"
	sqlserverdoctor "github.com/witnessd/witnessd/agent/engine/sqlserver/doctor"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	sqlserversetup "github.com/witnessd/witnessd/agent/engine/sqlserver/setup"
	"github.com/witnessd/witnessd/deploy"
	"github.com/witnessd/witnessd/internal/cmdline"
)

// meansSQLServer reports whether to set up SQL Server. If the host also has PostgreSQL or MariaDB, SQL Server
// must be selected explicitly.
func (s *setup) meansSQLServer() bool {
	if s.sql.engine != "" || s.sql.Instance != "" || s.sql.LoginOnly || runtime.GOOS == "windows" {
		return true
	}
	if c, err := config.Load(s.path); err == nil {
		return !slices.ContainsFunc(c.Instances, func(i config.Instance) bool { return modeOf(i.Engine) == 0 })
	}
	if others, _ := s.find(); len(others) > 0 || s.dataDir != "" { // runDatabase reports the error
		return false
	}
	found, err := s.sql.Find()
	return len(found) > 0 || err != nil
}

// runSQLServer sets up SQL Server. All validation precedes the first change.
func (s *setup) runSQLServer(ctx context.Context) error {
	c, existing, err := s.loadSQLServer()
	if err != nil {
		return err
	}
	plan, err := s.planSQLServer(ctx, c, existing)
	if err != nil {
		return err
	}
	s.printLine("SQL Server: %s, version %s, %s; engine %s", plan.Server.Name, plan.Server.Version, plan.Server.Edition,
		sqlserverdoctor.EngineName(plan.Mode))
	if s.sql.LoginOnly {
		return s.applySQLServer(ctx, plan)
	}
	if existing != nil {
		s.reportKeptConfig(c, s.sql.conflictsWith(*existing)...)
		err = s.checkIdentity(c)
	} else {
		c, err = s.configureSQLServer(plan)
	}
	if err != nil {
		return err
	}
	s.explainPolicy(plan)
	if !s.dryRun {
		if err := s.enroll(ctx, c); err != nil {
			return err
		}
	}
	if err := s.applySQLServer(ctx, plan); err != nil {
		return err
	}
	if s.dryRun {
		s.printLine("would enroll this host unless it has a certificate, run doctor, and start the agent")
		s.printNextSteps(c, plan, !s.mirror)
		return nil
	}
	othersPending, err := s.examineSQLServer(ctx, c, plan)
	if err != nil {
		return err
	}
	if err := s.startAgent(ctx, s.out, s.path, s.start); err != nil {
		return err
	}
	s.printNextSteps(c, plan, othersPending)
	return nil
}

// loadSQLServer returns the host's configuration and the selected instance, which is nil if there is no configuration.
func (s *setup) loadSQLServer() (config.Config, *config.Instance, error) {
	s.sql.Windows = runtime.GOOS == "windows"
	if err := s.sql.validate(); err != nil {
		return config.Config{}, nil, cmdline.WrapUsage(err)
	}
	if s.dataDir != "" || s.setAside {
		return config.Config{}, nil, cmdline.UsageErrorf("--data-dir and --set-aside are not for SQL Server")
	}
	c, err := config.Load(s.path)
	_, _, notAddress := net.SplitHostPort(s.sql.Instance)
	if errors.Is(err, fs.ErrNotExist) {
		return c, nil, nil
	} else if err != nil {
		return c, nil, cmdline.WrapUsage(err)
	}
	var meant []config.Instance
	for _, i := range c.Instances {
		if modeOf(i.Engine) != 0 && namesInstance(s.sql.Instance, i) {
			meant = append(meant, i)
		}
	}
	switch {
	case len(meant) == 1:
		return c, &meant[0], nil
	case len(meant) > 1:
		return c, nil, cmdline.UsageErrorf("%s has several SQL Server instances: choose one with --instance", s.path)
	case s.sql.LoginOnly && notAddress == nil:
		return c, nil, nil // another host's instance
	}
	return c, nil, cmdline.WrapUsage(fmt.Errorf("%s has no such SQL Server instance, and setup does not edit it: add the "+
		"instance (witness-agent config example --engine sqlserver), or delete the file", s.path))
}

// namesInstance reports whether the value of --instance fits a configured instance.
func namesInstance(flag string, i config.Instance) bool {
	c := i.SQLServer
	return slices.Contains([]string{"", i.Name, c.Listen, c.ConnectAddress()}, flag) ||
		flag == strings.Replace(c.ConnectAddress(), "127.0.0.1", "localhost", 1) ||
		strings.EqualFold(service.WindowsService(flag), cmp.Or(c.Service.WindowsService, service.DefaultName))
}

func (s *setup) planSQLServer(ctx context.Context, c config.Config, i *config.Instance) (*sqlserversetup.Plan, error) {
	if !s.sql.LoginOnly {
		if err := s.promptIfEmpty("the other host of the pair", "--partner", &s.partner); err != nil {
			return nil, err
		}
	}
	o := s.sql.Options
	o.Mode = modeOf(s.sql.engine)
	o.Partner = s.partner
	o.Second = s.mirror
	o.ConfigDir = filepath.Dir(s.path)
	var plan *sqlserversetup.Plan
	var err error
	if i != nil {
		o.Mode = modeOf(i.Engine)
		o.Address, _, _ = net.SplitHostPort(i.SQLServer.Address())
		o.Address = cmp.Or(s.address, o.Address, c.Host)
		plan, err = sqlserversetup.NewPlan(ctx, o, &i.SQLServer)
	} else if err = s.nameHost(); err == nil {
		o.Address = cmp.Or(s.address, s.host)
		plan, err = sqlserversetup.NewPlan(ctx, o, nil)
	}
	if _, usage := errors.AsType[sqlserversetup.UsageError](err); usage {
		err = cmdline.WrapUsage(err)
	}
	if err == nil && i == nil {
		plan.Config.Policy = cmp.Or(s.sql.policy, plan.Config.Policy)
	}
	return plan, err
}

// configureSQLServer fills in the annotated configuration and, except in a dry run, writes it.
func (s *setup) configureSQLServer(plan *sqlserversetup.Plan) (config.Config, error) {
	values, err := s.hostValues()
	if err != nil {
		return config.Config{}, err
	}
	c := plan.Config
	quote := strconv.Quote
	values["instances.name"], values["instances.engine"] = "main", sqlserverdoctor.EngineName(plan.Mode)
	values["instances.gate.listen"] = quote(plan.Gate)
	values["instances.gate.exclusive"] = strconv.FormatBool(plan.Gate != "")
	for key, value := range map[string]string{
		"listen": quote(c.Listen), "advertise": quote(c.Advertise),
		"user": quote(c.User), "password_file": quote(c.PasswordFile),
		"databases": yamlList(c.Databases), "probe": yamlList(c.Probe), "rescue.spares": yamlList(c.Rescue.Spares),
		"group": quote(c.Group), "groups": yamlList(c.Groups), "write_lease": c.WriteLease.String(),
		"policy":       c.Policy,
		"service.unit": quote(c.Service.Unit), "service.windows_service": quote(c.Service.WindowsService),
		"configuration_replica_tls.certificate": quote(c.ConfigurationReplicaTLS.Certificate),
		"configuration_replica":                 quote(c.ConfigurationReplica),
		"configuration_replica_tls.trust_server_certificate": strconv.FormatBool(
			c.ConfigurationReplicaTLS.TrustServerCertificate),
	} {
		values["instances.sqlserver."+key] = value
	}
	text, err := s.fillExample(deploy.SQLServerConfig, values)
	if err != nil {
		return config.Config{}, err
	}
	parsed, err := config.Parse([]byte(text))
	if err != nil {
		return parsed, cmdline.WrapUsage(fmt.Errorf("the flags do not produce a valid configuration: %w", err))
	}
	parsed.File = s.path
	if err := s.checkIdentity(parsed); err != nil {
		return parsed, err
	}
	members := strings.Join(append(c.GroupNames(), c.Databases...), ", ")
	if s.dryRun {
		s.printLine("configuration: would write %s, for %s on %s", s.path, members, c.Listen)
		return parsed, nil
	}
	if err := s.writeConfig(text); err != nil {
		return parsed, err
	}
	s.printLine("configuration: wrote %s, for %s on %s", s.path, members, c.Listen)
	return parsed, nil
}

func (s *setup) applySQLServer(ctx context.Context, plan *sqlserversetup.Plan) error {
	switch {
	case len(plan.Changes) == 0:
		s.printLine("database: nothing to change for the agent's login")
	case s.dryRun:
		s.printLine("database: would make these changes:")
		for _, c := range plan.Changes {
			s.printLine("  - %s: %s", c.What, c.How())
		}
	default:
		done, err := plan.Apply(ctx)
		s.printChanges(done)
		return err
	}
	return nil
}

// examineSQLServer runs the doctor and prints the administrator's remaining steps. Missing replication and
// unprepared hosts do not block the agent's start, because it must be running before a group with a write lease
// is created.
func (s *setup) examineSQLServer(ctx context.Context, c config.Config, plan *sqlserversetup.Plan) (bool, error) {
	_, port, _ := net.SplitHostPort(plan.Config.Address())
	at := slices.IndexFunc(c.Instances, func(i config.Instance) bool { return i.Listen() == plan.Config.Listen })
	name := c.Instances[at].Name
	options := doctor.Options{Fix: true, Partners: map[string]string{name: sqlserversetup.WithPort(s.partner, port)}}
	var left []doctor.Finding
	bad := false
	othersPending := false
	for _, f := range doctor.Examine(ctx, c, options) {
		switch check, own := strings.CutPrefix(f.Check, name+": "); {
		case f.Result == doctor.Good && check != "fixed":
		case own && len(plan.Missing) > 0 && sqlserverdoctor.NeedsReplication(check):
			othersPending = true
		case own && sqlserverdoctor.IsRemote(check):
			left = append(left, f)
			othersPending = true
		default:
			left = append(left, f)
			bad = bad || f.Result == doctor.Bad
		}
	}
	if err := PrintFindings(s.out, left); err != nil {
		return false, err
	}
	switch {
	case bad:
		if othersPending && len(plan.Missing) == 0 && !s.mirror {
			// An existing group fails its checks until the configuration-only instance has the login.
			s.printLine("prepare the other hosts first:")
			s.printOtherHosts(c, plan, 1)
		}
		return false, errors.New("this host is not ready: fix the checks marked \"error\", then repeat this command")
	case len(plan.Missing) > 0:
		s.printLine("this host is prepared, but replication is still to be set up for %s", strings.Join(plan.Missing, ", "))
	case othersPending:
		s.printLine("this host is prepared; the other hosts could not be verified")
	default:
		s.printLine("this host is ready")
	}
	return othersPending, nil
}
