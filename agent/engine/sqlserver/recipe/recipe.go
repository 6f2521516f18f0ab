package recipe

import (
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/witnessd/witnessd/agent/engine/sqlserver/service"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

const (
	// EndpointPort is the customary port of a mirroring endpoint.
	EndpointPort = 5022
	// Password stands for a password that the administrator chooses. It is printed without quotes, so that an
	// unedited script is a syntax error.
	Password = "<password>"

	endpointName = "Mirroring"
)

// Host is an instance that takes part.
type Host struct {
	Server string // @@SERVERNAME
	Host   string // the name by which the others reach it
	Port   int    // of its mirroring endpoint
	// HADR means that availability groups are known to be enabled.
	HADR bool
	// HasEndpoint means that its mirroring endpoint is known to exist.
	HasEndpoint bool
	// ConfigurationOnly marks the third replica, which may be Express edition.
	ConfigurationOnly bool
}

// URL returns the address of the host's mirroring endpoint.
func (h Host) URL() string { return "TCP://" + net.JoinHostPort(h.Host, strconv.Itoa(h.Port)) }

// Database is one that is to be replicated. The zero values stand for what is not known.
type Database struct {
	Name         string
	FullRecovery bool
	BackedUp     bool // a full backup was taken in the full recovery model
}

// Group is an availability group that is to be created.
type Group struct {
	Name      string
	Databases []Database
}

// Layout is where a pair runs: the primary first, then the secondary, then any configuration-only replica.
type Layout struct {
	Hosts   []Host
	Windows bool
	// HasEndpoints leaves out the steps that create certificates and endpoints.
	HasEndpoints bool
}

// CreateGroups returns every step from stock instances to synchronized groups. Standard edition needs basic ones.
func (l Layout) CreateGroups(groups []Group, basic bool, writeLease time.Duration) []Step {
	var steps []Step
	var replicas []tsql.Replica
	for _, h := range l.Hosts {
		replicas = append(replicas, tsql.Replica{
			Server: h.Server, EndpointURL: h.URL(), ConfigurationOnly: h.ConfigurationOnly,
		})
		if !h.HADR {
			steps = append(steps, EnableHADR(h.Server, l.Windows)...)
		}
	}
	if len(steps) > 0 {
		steps = append(Note("Enable availability groups. This restarts the instance."), steps...)
	}
	steps = append(steps, l.CreateEndpoints()...)
	primary := l.Hosts[0].Server
	steps = append(steps, Note("Create the group and join the other replicas. Automatic seeding copies the data.")...)
	for _, g := range groups {
		spec := tsql.Group{Name: g.Name, Replicas: replicas, Basic: basic, LeaseSeconds: int(writeLease / time.Second)}
		for _, d := range g.Databases {
			steps = append(steps, PrepareDatabase(primary, d)...)
			spec.Databases = append(spec.Databases, d.Name)
		}
		steps = append(steps, Run(primary, tsql.CreateGroup(spec))...)
		for _, h := range l.Hosts[1:] {
			steps = append(steps, Join(h, g.Name)...)
		}
	}
	return steps
}

// Join joins a replica to a group that lists it.
func Join(h Host, group string) []Step {
	if h.ConfigurationOnly {
		return Run(h.Server, tsql.JoinGroup(group))
	}
	return Run(h.Server, tsql.JoinGroup(group), tsql.GrantCreateAnyDatabase(group))
}

// CreateSessions returns every step from stock instances to mirrored databases. A new session has SAFETY FULL, no
// witness and a PARTNER TIMEOUT of 10 s.
func (l Layout) CreateSessions(databases []Database) []Step {
	principal := l.Hosts[0]
	mirror := l.Hosts[1]
	var backups, restores, partners []Step
	for _, d := range databases {
		full := backupFile(d.Name, "bak")
		log := backupFile(d.Name, "trn")
		// The mirror needs a full backup that no other log backup follows. Neither may disturb the user's own backups.
		first := PrepareDatabase(principal.Server, d)
		if len(first) == 0 {
			first = Run(principal.Server, tsql.CopyOnly(tsql.BackupDatabase(d.Name, full)))
		}
		backups = slices.Concat(backups, first, Run(principal.Server, tsql.CopyOnly(tsql.BackupLog(d.Name, log))))
		restores = append(restores, Run(mirror.Server, tsql.RestoreDatabase(d.Name, full), tsql.RestoreLog(d.Name, log),
			tsql.SetPartner(d.Name, principal.URL()))...)
		partners = append(partners, Run(principal.Server, tsql.SetPartner(d.Name, mirror.URL()))...)
	}
	return slices.Concat(l.CreateEndpoints(),
		Note("Back up each database. Pause scheduled log backups until mirroring has started."), backups,
		Note("Copy the files to the backup directory of "+mirror.Server+". Add MOVE if its data directories differ."),
		restores, partners)
}

// EnableHADR enables availability groups on an instance and restarts it.
func EnableHADR(server string, windows bool) []Step {
	if windows {
		return Shell(server, true, "Enable-SqlAlwaysOn -ServerInstance "+service.PowerShellQuote(server)+" -Force")
	}
	return Shell(server, false, "/opt/mssql/bin/mssql-conf set hadr.hadrenabled 1", "systemctl restart "+service.Unit)
}

// PrepareDatabase gives a database the full recovery model and its first full backup, as far as it lacks them.
func PrepareDatabase(server string, d Database) []Step {
	var steps []Step
	if !d.FullRecovery {
		steps = Run(server, tsql.SetRecoveryFull(d.Name))
	}
	if !d.FullRecovery || !d.BackedUp {
		steps = append(steps, Run(server, tsql.BackupDatabase(d.Name, backupFile(d.Name, "bak")))...)
	}
	return steps
}

// backupFile names a file in the instance's backup directory. The prefix keeps it from replacing someone's own backup.
func backupFile(database, extension string) string {
	return "witnessd-" + escapeName(database) + "." + extension
}

// escapeName escapes a name for use in the names of files and logins. Different names stay different.
func escapeName(name string) string {
	var b strings.Builder
	for _, r := range name {
		if unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' || r == '_' {
			b.WriteRune(r)
		} else {
			b.WriteString("+" + strconv.FormatInt(int64(r), 16) + "+")
		}
	}
	return b.String()
}

// PeerLogin returns the login as which an instance's endpoint connects to the others, and the name of its certificate.
func PeerLogin(server string) string { return "endpoint_" + escapeName(strings.ToLower(server)) }

// CertificateOf stands for the value that an instance's certificate query returns.
func CertificateOf(server string) string { return "<certificate of " + server + ">" }

// CreateEndpoints gives every host an endpoint and lets the others connect. Certificates work on Linux and Windows,
// with or without a domain, and no private key leaves its instance.
func (l Layout) CreateEndpoints() []Step {
	if l.HasEndpoints {
		return nil
	}
	steps := slices.Concat(
		Note("Create the endpoints, and open their ports in the firewall. Replace each "+
			Password+" with a new one, in quotes."),
		Note("Skip CREATE MASTER KEY where master has a key. Keep the whole value that each SELECT returns (sqlcmd -y 0)."))
	for _, h := range l.Hosts {
		role := tsql.RoleAll
		certificate := PeerLogin(h.Server)
		if h.ConfigurationOnly {
			role = tsql.RoleWitness
		}
		if h.HasEndpoint {
			steps = slices.Concat(steps, Note(h.Server+" has an endpoint. Skip what else is done already."),
				Run(h.Server, tsql.ExportCertificate(certificate)))
			continue
		}
		steps = append(steps, Run(h.Server, WithPlaceholder(tsql.CreateMasterKey(Password)),
			tsql.CreateCertificate(certificate),
			tsql.CreateEndpoint(endpointName, h.Port, role, certificate), tsql.ExportCertificate(certificate))...)
	}
	steps = append(steps,
		Note("Let the instances connect to each other. Fill in the values from above, without quotes.")...)
	for _, h := range l.Hosts {
		for _, peer := range l.Hosts {
			if peer == h {
				continue
			}
			login := PeerLogin(peer.Server)
			certificate := tsql.ImportCertificate(login, login, nil)
			certificate.Text = strings.TrimSuffix(certificate.Text, "0x") + CertificateOf(peer.Server)
			steps = append(steps, Run(h.Server, WithPlaceholder(tsql.CreateLogin(login, Password, nil)), tsql.CreateUser(login),
				certificate, tsql.GrantConnect(endpointName, login))...)
		}
	}
	return steps
}

// WithPlaceholder returns a statement that was built with Password as it is to be printed.
func WithPlaceholder(s tsql.Statement) tsql.Statement {
	return tsql.Statement{Text: strings.ReplaceAll(s.Text, tsql.Literal(Password), Password)}
}
