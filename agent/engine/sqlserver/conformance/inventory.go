package conformance

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
)

// The names of what a run creates. A later run recognizes leftovers by them.
const (
	prefix = "witness_conformance_"

	ownEndpoint    = prefix + "endpoint"
	ownCertificate = prefix + "certificate"
	// plainDatabase is neither mirrored nor in a group.
	plainDatabase  = prefix + "plain"
	containedGroup = prefix + "contained"
	// masterKeyMarker is a login that exists while the master key, which has no name, is a run's own.
	masterKeyMarker = prefix + "master_key"

	ownDatabases = `db\d+|plain|contained_(master|msdb)`
	ownGroups    = `ag\d+|contained`
	ownLogins    = `peer\d|rescue|groups|master_key`
)

// numberedNames returns n names, such as witness_conformance_db1 and witness_conformance_db2.
func numberedNames(kind string, n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = fmt.Sprintf("%s%s%d", prefix, kind, i+1)
	}
	return names
}

// inventory is what an instance holds.
type inventory struct {
	databases, groups, logins []string // created by a run
	endpoint                  string   // the mirroring endpoint's name, also if it is the user's
	masterKey                 bool
	foreign                   []string // user databases and groups, as "database x"
}

func (s *server) readInventory(ctx context.Context) (inventory, error) {
	var inv inventory
	databases, err := s.queryColumn(ctx, tsql.Databases(), "name")
	if err != nil {
		return inv, err
	}
	databases = slices.DeleteFunc(databases, func(name string) bool {
		return slices.Contains([]string{"master", "tempdb", "model", "msdb"}, name)
	})
	inv.databases = inv.keepOwn("database", ownDatabases, databases)
	// The witness of a production pair holds no database.
	witnessed, err := s.queryColumn(ctx, tsql.WitnessedDatabases(), "database_name")
	if err != nil {
		return inv, err
	}
	inv.keepOwn("the witness of the mirrored database", ownDatabases, witnessed)
	if s.hadr && s.major() >= tsql.Version2017 {
		groups, err := s.queryColumn(ctx, tsql.Groups(), "name")
		if err != nil {
			return inv, err
		}
		inv.groups = inv.keepOwn("availability group", ownGroups, groups)
	}
	logins, err := s.queryColumn(ctx, tsql.Logins(), "name")
	if err != nil {
		return inv, err
	}
	inv.logins = slices.DeleteFunc(logins, func(name string) bool { return !isOwn(ownLogins, name) })
	endpoint, _, err := s.client().Endpoint(ctx)
	if err != nil {
		return inv, err
	}
	keys, err := s.client().Admin(ctx, tsql.MasterKey())
	inv.endpoint = endpoint.Name
	inv.masterKey = len(keys) > 0
	return inv, err
}

// keepOwn returns the names that match the pattern and records the others as foreign.
func (inv *inventory) keepOwn(kind, pattern string, names []string) (own []string) {
	for _, name := range names {
		if isOwn(pattern, name) {
			own = append(own, name)
		} else {
			inv.foreign = append(inv.foreign, kind+" "+tsql.Name(name))
		}
	}
	return own
}

func isOwn(pattern, name string) bool {
	return regexp.MustCompile("^" + prefix + "(" + pattern + ")$").MatchString(name)
}

// removal is one statement of a cleanup.
type removal struct {
	tsql.Statement
	// optional marks a statement that prepares the next one and fails when it is not needed.
	optional bool
}

// dataRemovals returns the statements that drop a run's groups, databases and backup files.
func (inv inventory) dataRemovals(s *server) (plan []removal) {
	for _, group := range inv.groups {
		// A primary whose write lease has lapsed may refuse to change the group.
		renew := tsql.Statement{Text: sqlserver.GroupLease(group, writeLease).Text()}
		plan = append(plan, removal{renew, true}, removal{tsql.DropGroup(group), false})
	}
	for _, database := range inv.databases {
		if s.BackupDir != "" {
			full, log := backupFiles(s.BackupDir, database)
			plan = append(plan, removal{s.deleteBackup(full), true}, removal{s.deleteBackup(log), true})
		}
		plan = append(plan, removal{tsql.PartnerOff(database), true}, removal{tsql.DisconnectUsers(database), true},
			removal{tsql.DropDatabase(database), false})
	}
	return plan
}

// securityRemovals returns the statements that drop a run's endpoint, certificates, logins and master key. The logins
// are created first and dropped last, so the rest exists only while they do.
func (inv inventory) securityRemovals() (plan []removal) {
	add := func(statements ...tsql.Statement) {
		for _, s := range statements {
			plan = append(plan, removal{Statement: s})
		}
	}
	if inv.endpoint == ownEndpoint {
		add(tsql.DropEndpoint(ownEndpoint))
	}
	if len(inv.logins) > 0 {
		add(tsql.DropCertificate(ownCertificate))
	}
	for _, login := range inv.logins {
		if strings.HasPrefix(login, prefix+"peer") {
			add(tsql.DropCertificate(login), tsql.DropUser(login))
		}
	}
	if inv.masterKey && slices.Contains(inv.logins, masterKeyMarker) {
		add(tsql.DropMasterKey())
	}
	for _, login := range inv.logins {
		plan = append(plan, removal{tsql.KillSessions(login), true}, removal{tsql.DropLogin(login), false})
	}
	return plan
}

func (s *server) deleteBackup(file string) tsql.Statement {
	if s.major() < tsql.Version2019 {
		return tsql.DeleteBackup(file)
	}
	return tsql.DeleteFile(file)
}

func backupFiles(dir, database string) (full, log string) {
	return tsql.JoinPath(dir, database+".bak"), tsql.JoinPath(dir, database+".trn")
}
