package doctor

import (
	"errors"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/recipe"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/testenv"
)

// fault breaks one precondition; check, grade and text are what doctor must then report.
type fault struct {
	name  string
	cause func(*site)
	check string
	grade engine.Grade
	text  string
}

func onOne(statements ...string) func(*site) { return func(s *site) { s.one.Exec(s.t, statements...) } }
func onTwo(statements ...string) func(*site) { return func(s *site) { s.two.Exec(s.t, statements...) } }
func onThree(statements ...string) func(*site) {
	return func(s *site) { s.three.Exec(s.t, statements...) }
}

// breakAndFix causes each fault, runs the T-SQL that doctor prints for it, and requires that everything passes again.
func breakAndFix(t *testing.T, s *site, faults []fault) {
	s.awaitPass()
	for _, f := range faults {
		if !t.Run(f.name, func(t *testing.T) {
			s.t = t
			f.cause(s)
			s.applyRemedy(s.awaitFinding(f.check, f.grade, f.text))
			s.awaitPass()
		}) {
			return
		}
	}
}

func TestGroupRemediesWork(t *testing.T) {
	t.Parallel()
	const third = "configuration-only replica"
	peer := recipe.PeerLogin("sql2")
	breakAndFix(t, groupSite(t), []fault{
		{"disabled login", onOne("ALTER LOGIN [witness-agent] DISABLE"), "login", engine.Bad, "18470"},
		{"partner's login", onTwo("ALTER LOGIN [witness-agent] DISABLE"), "partner", engine.Bad, "18470"},
		{"third's login", onThree("ALTER LOGIN [witness-agent] DISABLE"), third, engine.Bad, "18470"},
		{"view state", onOne("REVOKE VIEW SERVER STATE FROM [witness-agent]"), "permissions", engine.Bad, "VIEW SERVER"},
		{"view definition", onOne("REVOKE VIEW ANY DEFINITION FROM [witness-agent]"), "permissions", engine.Bad, "ANY DEF"},
		{"partner's permission", onTwo("REVOKE ALTER ANY DATABASE FROM [witness-agent]"),
			"partner permissions", engine.Bad, "ALTER ANY DATABASE"},
		{"third's permission", onThree("REVOKE ALTER ANY AVAILABILITY GROUP FROM [witness-agent]"),
			third + " permissions", engine.Bad, "AVAILABILITY GROUP"},
		{"stopped endpoint", onOne("ALTER ENDPOINT [Mirroring] STATE = STOPPED"), "endpoint", engine.Bad, "STOPPED"},
		{"partner's endpoint", func(s *site) {
			s.two.Exec(s.t, "ALTER ENDPOINT [Mirroring] STATE = STOPPED")
			s.awaitFinding("endpoint of sql2", engine.Bad, "cannot be reached")
			s.awaitFinding("database app", engine.Bad, "sql2 is not connected")
		}, "partner endpoint", engine.Bad, "STOPPED"},
		{"endpoint's role", onOne(tsql.SetEndpointRole("Mirroring", tsql.RoleWitness).Text), "endpoint", engine.Bad, "WITNESS"},
		{
			"CONNECT", onOne(tsql.CreateLogin(peer, password, nil).Text + "; " + tsql.CreateLogin("endpoint_sql3", password, nil).Text),
			"endpoint CONNECT", engine.Bad, peer,
		},
		{"DB_FAILOVER", onOne("ALTER AVAILABILITY GROUP [ag] SET (DB_FAILOVER = OFF)"), "group ag DB_FAILOVER", engine.Weak, "OFF"},
		{"asynchronous", onOne("ALTER AVAILABILITY GROUP [ag] MODIFY REPLICA ON N'sql2' WITH (AVAILABILITY_MODE = " +
			"ASYNCHRONOUS_COMMIT)"), "group rules", engine.Bad, "ASYNCHRONOUS_COMMIT"},
		{"suspended", onTwo(tsql.SuspendDatabase("app").Text), "database app", engine.Bad, "suspended on sql2"},
		{"forced durability", onOne(tsql.SetDelayedDurability("app", tsql.DurabilityForced).Text),
			"database app durability", engine.Bad, "FORCED"},
		{"allowed durability", onOne(tsql.SetDelayedDurability("app", tsql.DurabilityAllowed).Text),
			"database app durability", engine.Weak, "ALLOWED"},
		{"probe", func(s *site) { s.config.Probe = []string{"app"} }, "probe in app", engine.Bad, "missing"},
		{"SID", func(s *site) {
			run(s.t, s.two, tsql.KillSessions(login), tsql.DropLogin(login), tsql.CreateLogin(login, password, nil))
			run(s.t, s.two, recipe.Grants(s.mode, login, nil)...)
		}, "partner SID", engine.Bad, "after a failover"},
		{"outsider", onOne(tsql.CreateDatabase(awkward).Text, "ALTER DATABASE "+tsql.Name(awkward)+" SET RECOVERY SIMPLE"),
			"outside the pair", engine.Weak, awkward},
	})
}

// TestIncompleteGroup follows doctor from a group that only its primary knows to one that passes.
func TestIncompleteGroup(t *testing.T) {
	t.Parallel()
	s := newSite(t, sqlserver.ModeAvailability, nil)
	s.config.Group, s.config.ConfigurationReplica = "ag", s.three.Address()
	s.awaitFinding("group ag", engine.Bad, "no such group")
	run(t, s.one, tsql.CreateDatabase("app"), tsql.CreateGroup(tsql.Group{
		Name: "ag", Databases: []string{"app"}, LeaseSeconds: 600, Replicas: []tsql.Replica{
			{Server: "sql1", EndpointURL: s.one.Endpoint()}, {Server: "sql2", EndpointURL: s.two.Endpoint()},
		},
	}))
	s.applyRemedy(s.awaitFinding("group ag on sql2", engine.Bad, "has not joined"))
	s.awaitFinding("database app", engine.Good, "SYNCHRONIZED")
	s.applyRemedy(s.awaitFinding("group rules", engine.Bad, "no configuration-only replica"))
	s.awaitFinding("group rules", engine.Bad, "set write_lease")
	s.config.WriteLease = 30 * time.Second
	s.awaitPass()

	sqlservertest.Group(t, "other", []string{"more"}, s.one, s.two, s.three)
	s.awaitFinding("group rules", engine.Bad, "other has the same two hosts")
	s.config.Group, s.config.Groups = "", []string{"ag", "other"}
	s.awaitFinding("group rules", engine.Weak, "without WRITE_LEASE_VALIDITY")

	s.three.Crash()
	s.awaitFinding("configuration-only replica", engine.Bad, "does not fail over")
	s.awaitFinding("endpoint of sql3", engine.Bad, "cannot be reached")
}

func TestGroupsThatCannotFailOverTogether(t *testing.T) {
	t.Parallel()
	s := groupSite(t)
	sqlservertest.Group(t, "opposite", []string{"more"}, s.two, s.one, s.three)
	s.config.Group, s.config.Groups = "", []string{"ag", "opposite"}
	s.awaitFinding("group rules", engine.Bad, "primary of some")

	create := tsql.CreateGroup(tsql.Group{Name: "none", Replicas: []tsql.Replica{
		{Server: "sql1", EndpointURL: s.one.Endpoint()}, {Server: "sql2", EndpointURL: s.two.Endpoint()},
	}})
	s.one.Exec(t, strings.NewReplacer("TYPE = EXTERNAL", "TYPE = NONE", "MODE = EXTERNAL", "MODE = MANUAL").Replace(create.Text))
	s.config.Groups = []string{"none"}
	s.awaitFinding("group rules", engine.Bad, "CLUSTER_TYPE = NONE")
}

// TestEndpointRemedyWorks follows doctor from stock instances to endpoints that accept each other.
func TestEndpointRemedyWorks(t *testing.T) {
	t.Parallel()
	s := newSite(t, sqlserver.ModeMirroring, func(o *sqlservertest.Options) { o.Endpoint = sqlservertest.NoEndpoint })
	s.config.Databases = []string{"app"}
	run(t, s.one, tsql.CreateDatabase("app"))
	s.applyRemedy(s.awaitFinding("endpoint", engine.Bad, "no database mirroring endpoint"))
	s.applyRemedy(s.awaitFinding("database app backup", engine.Bad, "no full backup"))
	s.applyRemedy(s.awaitFinding("database app", engine.Bad, "not mirrored"))
	s.awaitPass()
	s.one.Exec(t, "REVOKE CONNECT ON ENDPOINT::[Mirroring] FROM [endpoint_sql2]")
	s.applyRemedy(s.awaitFinding("endpoint CONNECT", engine.Bad, "endpoint_sql2"))
	s.awaitPass()
}

// TestPartnerCertificateFromItsAgent needs strict encryption, since a connection on the loopback verifies nothing else.
func TestPartnerCertificateFromItsAgent(t *testing.T) {
	t.Parallel()
	s := newSite(t, sqlserver.ModeMirroring, nil)
	theirs := s.config
	theirs.Listen = s.two.Address()
	agent := sqlserver.NewInstance(theirs, nil, discardLog())
	defer agent.Client.Close()
	if _, err := agent.Client.Server(t.Context()); err != nil {
		t.Fatal(err)
	}
	s.config.Encrypt = "strict"
	s.awaitFinding("partner", engine.Weak, "not checked")
	s.partner.Description = agent.Description()
	s.awaitFinding("partner", engine.Good, "accepts")
}

func TestMirroringRemediesWork(t *testing.T) {
	t.Parallel()
	s := mirroredSite(t, sqlserver.ModeMirroring)
	breakAndFix(t, s, []fault{
		{"sysadmin", func(s *site) {
			run(s.t, s.one, tsql.CreateLogin("other", password, nil))
			run(s.t, s.two, tsql.CreateLogin("other", password, nil), tsql.AddSysadmin("other"))
			s.config.User = "other"
			s.awaitFinding("state", engine.Bad, "were not checked")
		}, "permissions", engine.Bad, "sysadmin"},
		{"SAFETY OFF", onOne(tsql.SafetyOff("app").Text), "mirroring of app", engine.Bad, "SAFETY is OFF"},
		{"witness", func(s *site) { s.one.Exec(s.t, sqlserver.WitnessSet("app", s.three.Endpoint()).Text()) },
			"mirroring of app", engine.Bad, "own witness"},
		{"timeout", func(s *site) { s.SetLease(12 * time.Second) }, "mirroring of app", engine.Bad, "PARTNER TIMEOUT"},
		{"suspended", onOne(tsql.PartnerSuspend("app").Text), "database app", engine.Bad, "SUSPENDED"},
		{"not mirrored", func(s *site) {
			name := "database " + awkward
			s.config.Databases = append(s.config.Databases, awkward)
			s.SetLease(defaultLease)
			s.awaitFinding(name, engine.Bad, "no such database")
			run(s.t, s.one, tsql.CreateDatabase(awkward), tsql.SetOffline(awkward))
			s.applyRemedy(s.awaitFinding(name, engine.Bad, "OFFLINE"))
			simple := "ALTER DATABASE " + tsql.Name(awkward) + " SET RECOVERY SIMPLE"
			s.one.Exec(s.t, simple)
			s.applyRemedy(s.awaitFinding(name+" recovery", engine.Bad, "SIMPLE"))
			s.one.Exec(s.t, simple, tsql.SetRecoveryFull(awkward).Text)
			s.applyRemedy(s.awaitFinding(name+" backup", engine.Bad, "no full backup"))
		}, "database " + awkward, engine.Bad, "not mirrored"},
		{"split", onOne(sqlserver.PartnerFailover(awkward).Text()), "mirroring roles", engine.Bad, "others are mirror"},
	})
}

func TestRescueRemediesWork(t *testing.T) {
	t.Parallel()
	s := mirroredSite(t, sqlserver.ModeRescue)
	breakAndFix(t, s, []fault{
		{"no witness", onOne(sqlserver.WitnessOff("app").Text()), "witness of app", engine.Bad, "no witness"},
		{"SAFETY OFF", onOne(tsql.SafetyOff("app").Text), "witness of app", engine.Bad, "SAFETY is OFF"},
	})
	s.t = t
	s.three.Crash()
	s.awaitFinding("witness of app", engine.Bad, "DISCONNECTED")
	s.config.Rescue.Spares = []string{s.three.Endpoint()}
	s.awaitFinding("spare witness", engine.Bad, "cannot be reached")
	s.config.Rescue.Spares = nil
	s.awaitFinding("spare witness", engine.Weak, "there is none")

	// Without sysadmin the mirror's session is hidden, which must be reported as neither good nor missing.
	s.config.Listen, s.partner.Address = s.two.Address(), s.one.Address()
	s.awaitFinding("database app", engine.Weak, "not checked")
}

func TestVersionsAndEditions(t *testing.T) {
	t.Parallel()
	type options = sqlservertest.Options
	for _, c := range []struct {
		on     string
		change func(*options)
		mode   sqlserver.Mode
		fault
	}{
		{"sql1", func(o *options) { o.Edition = "Express" }, sqlserver.ModeAvailability,
			fault{check: "version", grade: engine.Bad, text: "Express"}},
		{"sql1", func(o *options) { o.Edition = "Standard" }, sqlserver.ModeAvailability,
			fault{check: "version", grade: engine.Good, text: "basic group"}},
		{"sql1", func(o *options) { o.Version = "13.0.5026.0" }, sqlserver.ModeAvailability,
			fault{check: "version", grade: engine.Bad, text: "2017"}},
		{"sql1", func(o *options) { o.Version = "14.0.3456.2" }, sqlserver.ModeAvailability,
			fault{check: "version", grade: engine.Bad, text: "write_lease"}},
		{"sql2", func(o *options) { o.Edition = "Standard" }, sqlserver.ModeAvailability,
			fault{check: "partner version", grade: engine.Bad, text: "Standard"}},
		{"sql2", func(o *options) { o.Version = "15.0.4430.1" }, sqlserver.ModeMirroring,
			fault{check: "partner version", grade: engine.Bad, text: "15.0"}},
		{"sql1", func(o *options) { o.NoHADR = true }, sqlserver.ModeAvailability,
			fault{check: "HADR", grade: engine.Bad, text: "mssql-conf set hadr.hadrenabled 1"}},
		{"sql2", func(o *options) { o.NoHADR, o.Platform = true, "Windows" }, sqlserver.ModeAvailability,
			fault{check: "partner HADR", grade: engine.Bad, text: "Enable-SqlAlwaysOn -ServerInstance 'sql2'"}},
		{"sql1", func(o *options) { o.Platform = "Linux" }, sqlserver.ModeMirroring,
			fault{check: "platform", grade: engine.Weak, text: "Linux"}},
		{"sql1", func(o *options) { o.Endpoint = sqlservertest.NoEndpoint }, sqlserver.ModeMirroring,
			fault{check: "endpoint", grade: engine.Bad, text: "no database mirroring endpoint"}},
	} {
		t.Run(c.check+" "+c.text, func(t *testing.T) {
			s := newSite(t, c.mode, func(o *options) {
				if o.Name == c.on {
					c.change(o)
				}
			})
			s.config.WriteLease = 30 * time.Second
			s.awaitFinding(c.check, c.grade, c.text)
		})
	}
}

// TestUncheckedIsNotGood covers what keeps doctor from seeing an instance.
func TestUncheckedIsNotGood(t *testing.T) {
	t.Parallel()
	s := mirroredSite(t, sqlserver.ModeMirroring)
	s.partner.Address = ""
	s.awaitFinding("partner", engine.Weak, "not checked")
	s.partner.Address = s.three.Address()
	s.awaitFinding("partner", engine.Bad, "replicates with sql2")
	s.partner.Address = s.one.Address()
	s.awaitFinding("partner", engine.Bad, "as this instance is")
	s.exclusiveGate = true
	s.awaitFinding("partner", engine.Weak, "is a gate")
	s.partner.Address = testenv.AddressFor(t)
	s.awaitFinding("partner", engine.Weak, "is a gate")
	s.exclusiveGate = false
	s.awaitFinding("partner", engine.Bad, "start that instance")
	s.partner.Address = s.two.Address()

	s.config.Connect, s.config.Listen = s.one.Address(), s.two.Address()
	s.awaitFinding("listen port", engine.Bad, "sql2 answers there")
	s.config.Connect, s.config.Listen = "", s.one.Address()

	s.config.Fingerprints = []string{strings.Repeat("ab", 32)}
	s.awaitFinding("login", engine.Bad, "is not trusted")
	s.config.Fingerprints, s.config.Partner.Fingerprints = nil, s.config.Fingerprints
	s.awaitFinding("partner", engine.Bad, "is not trusted")
	s.config.Partner.Fingerprints = nil
	run(t, s.two, tsql.SetPassword(login, "Another-password-2"))
	s.awaitFinding("partner", engine.Bad, "--login-only")

	s.one.Crash()
	s.service.running = false
	s.awaitFinding("login", engine.Bad, "systemctl start mssql-server.service")
	for _, c := range s.Examine(t.Context(), s.partner) {
		if c.Grade == engine.Good && c.Name != "kernel" && c.Name != "service start" {
			t.Errorf("with the instance down: %+v", c)
		}
	}
}

func TestHostChecks(t *testing.T) {
	starter := engine.Warning{
		Code: "service_starts_at_boot", Severity: engine.SeverityCritical, NotReady: true, Text: "starts at boot",
		Command: "systemctl disable mssql-server.service",
	}
	stock := service.Installed{Service: "MSSQL$RTC", Key: "Tcp", AllAddresses: true, Port: 1433, Addresses: []service.Address{
		{Key: "IP1", IP: "10.0.0.1", Enabled: true}, {Key: "IP2", IP: "127.0.0.1"},
	}}
	closed := service.Installed{Addresses: []service.Address{{IP: "127.0.0.1", Enabled: true, Port: 1433}}}
	listens := func(listen, actual string) func(*facts) {
		return func(f *facts) {
			f.config.Listen, f.listeners = listen, []netip.AddrPort{netip.MustParseAddrPort(actual)}
		}
	}
	windows := func(i *service.Installed, gate bool) func(*facts) {
		return func(f *facts) { f.host.kernel, f.host.installed, f.exclusiveGate = "", i, gate }
	}
	for _, c := range []struct {
		change func(*facts)
		check  string
		grade  engine.Grade
		text   string
	}{
		{func(f *facts) { f.host.service.starters = []engine.Warning{starter} }, "service start", engine.Bad, starter.Command},
		{func(f *facts) {
			f.host.service.starters, f.mode = []engine.Warning{starter}, sqlserver.ModeAvailability
		},
			"service start", engine.Weak, starter.Command},
		{func(f *facts) { f.host.service.running = false }, "service", engine.Bad, "a fence would miss"},
		{func(f *facts) { f.host.service.err, f.host.kernel = errors.New("no pidfd"), "4.18.0" }, "kernel", engine.Bad, "5.3"},
		{func(f *facts) { f.host.installed = &service.Installed{AllAddresses: true, Port: 1533} },
			"listen port", engine.Bad, "network.tcpport 1433"},
		{func(f *facts) { f.host.installedErr = errors.New("denied") }, "listen port", engine.Bad, "not checked"},
		{func(f *facts) { f.config.Partner.TrustServerCertificate = true }, "TLS", engine.Weak, "intercept"},
		{windows(&service.Installed{Key: "Tcp", AllAddresses: true}, false), "listen port", engine.Bad, `Tcp\IPAll' TcpPort '1433'`},
		{listens(":1433", "0.0.0.0:1533"), "other listeners", engine.Weak, "0.0.0.0:1533"},
		{listens("10.0.0.1:1433", "[::]:1433"), "other listeners", engine.Weak, "[::]:1433"},
		{listens("10.0.0.1:1433", "10.0.0.1:1433"), "other listeners", engine.Good, ""},
		{listens(":1433", "10.0.0.9:1433"), "other listeners", engine.Good, ""},
		{listens(":1433", "127.0.0.1:1434"), "other listeners", engine.Good, ""},
		{func(f *facts) { f.listenersErr = errors.New("denied") }, "other listeners", engine.Weak, "not checked"},
		{windows(&stock, false), "exclusive gate", engine.Bad, "gate.exclusive: true"},
		{windows(&stock, true), "exclusive gate", engine.Bad, "Restart-Service -Force 'MSSQL$RTC'"},
		{windows(nil, true), "exclusive gate", engine.Weak, "not checked"},
		{windows(&closed, true), "exclusive gate", engine.Good, "loopback only"},
	} {
		f := facts{
			settings: settings{config: sqlserver.Config{Listen: "127.0.0.1:1433"}, mode: sqlserver.ModeMirroring},
			host:     hostFacts{kernel: "6.1.0", service: serviceFacts{running: true}}, local: instance{address: "127.0.0.1:1433"},
		}
		c.change(&f)
		r := report{facts: f}
		r.judgeHost()
		if !slices.ContainsFunc(r.checks, func(got engine.Check) bool {
			return got.Name == c.check && got.Grade == c.grade && strings.Contains(got.Detail+got.Do, c.text)
		}) {
			t.Errorf("want %s %s with %q, got %+v", c.check, c.grade, c.text, r.checks)
		}
	}
}

func TestMendMakesOnlySafeChanges(t *testing.T) {
	t.Parallel()
	s := mirroredSite(t, sqlserver.ModeMirroring)
	s.SetLease(12 * time.Second)
	s.config.Probe = []string{"app"}
	run(t, s.one, tsql.SetDelayedDurability("app", tsql.DurabilityForced))
	if err := os.Chmod(s.config.PasswordFile, 0o644); err != nil {
		t.Fatal(err)
	}
	planned := s.Mend(t.Context(), "", true)
	s.awaitFinding("mirroring of app", engine.Bad, "PARTNER TIMEOUT")
	s.awaitFinding("probe in app", engine.Bad, "missing")
	if runtime.GOOS != "windows" {
		s.awaitFinding("password file", engine.Weak, "chmod 600")
	}
	if done := s.Mend(t.Context(), "", false); len(done) == 0 || !slices.Equal(done, planned) {
		t.Errorf("did %+v, after planning %+v", done, planned)
	}
	s.applyRemedy(s.awaitFinding("database app durability", engine.Bad, "FORCED"))
	s.awaitPass()
	if done := s.Mend(t.Context(), "", false); len(done) > 0 {
		t.Errorf("repeated: %+v", done)
	}
}
