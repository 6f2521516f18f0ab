package setup

import (
	"cmp"
	"net"
	"path/filepath"
	"strings"

	"github.com/witnessd/witnessd/agent/config"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	sqlserverdoctor "github.com/witnessd/witnessd/agent/engine/sqlserver/doctor"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	sqlserversetup "github.com/witnessd/witnessd/agent/engine/sqlserver/setup"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// explainPolicy says what mirroring does when the primary's host is lost, and how to choose otherwise.
func (s *setup) explainPolicy(plan *sqlserversetup.Plan) {
	if plan.Mode != sqlserver.ModeMirroring {
		return
	}
	if plan.Config.Policy == sqlserver.PolicyBounded {
		s.printLine("policy: bounded. If the primary's host is lost, the mirror takes over by itself. That can lose the\n" +
			"  commits of the lease plus 0.5 s (3.5 s by default). To wait for an operator instead, set policy: strict\n" +
			"  on both hosts.")
		return
	}
	s.printLine("policy: strict. SQL Server can commit without its mirror, so if the primary's host is lost, writes\n" +
		"  stop until it returns or you force a failover. To fail over automatically, and risk the commits of the\n" +
		"  lease plus 0.5 s (3.5 s by default), pass --policy bounded or set policy: bounded on both hosts.")
}

// printNextSteps prints the administrator's remaining steps for SQL Server, in order.
func (s *setup) printNextSteps(c config.Config, plan *sqlserversetup.Plan, othersPending bool) {
	s.printLine("remaining steps:")
	step := 1
	if othersPending {
		step = s.printOtherHosts(c, plan, step)
	}
	if len(plan.Missing) > 0 {
		where := "below"
		if s.mirror {
			where = "that setup printed on " + hostOnly(s.partner)
		}
		s.printLine("  %d. Run the T-SQL %s.", step, where)
		if plan.Config.WriteLease > 0 {
			s.printLine("     The primary's agent must be running by then: it renews the group's write lease, and without it\n"+
				"     writes stop %v after the group is created.", plan.Config.WriteLease)
		}
		step++
	}
	_, port, _ := net.SplitHostPort(plan.Config.Address())
	s.printLine("  %d. witness-agent doctor --partner %s", step, s.shellQuote(sqlserversetup.WithPort(s.partner, port)))
	primary := c.Host
	mirror := s.shellQuote(hostName(s.partner))
	if s.mirror || plan.Secondary {
		primary, mirror = mirror, primary // the first host becomes the primary
	}
	wait := " --wait"
	if plan.Mode == sqlserver.ModeMirroring && plan.Config.Policy == sqlserver.PolicyStrict {
		wait = "" // Such a pair never reports that it would survive the loss of a host.
	}
	s.printLine("  %d. witnessctl pair create NAME --host %s --host %s%s", step+1, primary, mirror, wait)
	if len(plan.Recipe) > 0 {
		s.printLine("\n%s", recipe.Script(plan.Recipe))
	}
}

// printOtherHosts prints, on the first host, the commands that prepare the others. It returns the next step's number.
func (s *setup) printOtherHosts(c config.Config, plan *sqlserversetup.Plan, step int) int {
	if s.mirror {
		return step
	}
	sql := plan.Config
	login := []string{"witness-agent", "setup", "--engine", sqlserverdoctor.EngineName(plan.Mode)}
	if sql.User != "" && sql.User != sqlserversetup.DefaultLogin {
		login = append(login, "--login", sql.User)
	}
	if sql.PasswordFile != "" && sql.PasswordFile != filepath.Join(filepath.Dir(s.defaultConfig), "sqlserver.password") {
		login = append(login, "--password-file", sql.PasswordFile)
	}
	login = appendFlags(login, "--windows-login", s.sql.WindowsLogins)
	prepare := func(host string, words []string) {
		if sql.PasswordFile != "" {
			s.printLine("  %d. Copy %s to the same path on %s, readable by its owner only, and run there:",
				step, sql.PasswordFile, host)
		} else {
			s.printLine("  %d. On %s, with the accounts of the agents that connect to it, run:", step, host)
		}
		for i, word := range words {
			words[i] = s.shellQuote(word)
		}
		s.printLine("       %s", strings.Join(words, " "))
		step++
	}
	prepare(hostOnly(s.partner), append(append([]string(nil), login...), s.partnerFlags(c, sql)...))
	if plan.Mode == sqlserver.ModeAvailability {
		prepare(cmp.Or(hostOnly(sql.ConfigurationReplica), "the configuration-only host"), append(login, "--login-only"))
	}
	return step
}

// partnerFlags returns the flags that give the second host the same pair as this one.
func (s *setup) partnerFlags(c config.Config, sql sqlserver.Config) []string {
	words := []string{
		"--mirror", "--token-file", "TOKEN", "--witness", strings.Join(c.Witness.Endpoints, ","), "--partner", sql.Address(),
	}
	words = appendFlags(words, "--group", sql.GroupNames())
	words = appendFlags(words, "--database", sql.Databases)
	words = appendFlags(words, "--probe", sql.Probe)
	words = appendFlags(words, "--spare", sql.Rescue.Spares)
	if sql.Policy == sqlserver.PolicyBounded {
		words = append(words, "--policy", sql.Policy)
	}
	if len(sql.GroupNames()) > 0 {
		words = append(words, "--write-lease", sql.WriteLease.String())
	}
	if sql.ConfigurationReplica != "" {
		words = append(words, "--configuration-replica", sql.ConfigurationReplica)
	}
	if file := sql.ConfigurationReplicaTLS.Certificate; file != "" {
		words = append(words, "--replica-certificate", file)
	}
	if sql.ConfigurationReplicaTLS.TrustServerCertificate {
		words = append(words, "--trust-server-certificate")
	}
	return words
}

func appendFlags(words []string, flag string, values []string) []string {
	for _, value := range values {
		words = append(words, flag, value)
	}
	return words
}

// shellQuote quotes a word for this system's shell, unless that is not needed.
func (s *setup) shellQuote(word string) string {
	quoted := proc.ShellQuote(word)
	// PowerShell parses a word with commas as a list.
	if s.sql.Windows && (quoted != word || strings.Contains(word, ",")) {
		return service.PowerShellQuote(word)
	}
	return quoted
}

func hostOnly(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}

// hostName returns the name that setup gives a host in pairs by default.
func hostName(address string) string {
	host := hostOnly(address)
	if net.ParseIP(host) != nil {
		return "PARTNER"
	}
	short, _, _ := strings.Cut(host, ".")
	return short
}
