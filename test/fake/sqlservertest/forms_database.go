package sqlservertest

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/witnessd/witnessd/test/fake/sqlservertest/model"
)

// databaseForms are the statements that create, configure, back up, restore and drop databases.
var databaseForms = []form{
	commandForm("CREATE DATABASE <name>", func(_ context.Context, s *session, words []string) error {
		return s.model().CreateDatabase(words[0])
	}),
	commandForm("ALTER DATABASE <name> SET RECOVERY <word>", func(ctx context.Context, s *session, words []string) error {
		return s.model().SetRecovery(ctx, words[0], words[1])
	}),
	commandForm("ALTER DATABASE <name> SET DELAYED_DURABILITY = <word>",
		func(ctx context.Context, s *session, w []string) error {
			return s.model().SetDelayedDurability(ctx, w[0], w[1])
		}),
	setsState("ONLINE", ""),
	setsState("OFFLINE", ""),
	setsState("SINGLE_USER", " WITH ROLLBACK IMMEDIATE"),
	commandForm("DROP DATABASE <name>", dropDatabase),
	commandForm("DROP DATABASE IF EXISTS <name>", func(ctx context.Context, s *session, words []string) error {
		if found, err := s.objectExists("DB_ID", words[0]); !found {
			return err
		}
		return dropDatabase(ctx, s, words)
	}),

	commandForm("BACKUP <word> <name> TO DISK = <value> WITH FORMAT", backUp),
	commandForm("BACKUP <word> <name> TO DISK = <value> WITH FORMAT, COPY_ONLY", backUp),
	commandForm("RESTORE DATABASE <name> FROM DISK = <value> WITH <rest>", restoreDatabase),
	commandForm("RESTORE LOG <name> FROM DISK = <value> WITH NORECOVERY",
		func(_ context.Context, s *session, w []string) error {
			return s.model().Restore(w[0], s.backupPath(w[1]), true, nil)
		}),
	commandForm("EXEC master.sys.xp_delete_file 0, <value>", deleteBackup),
	commandForm("EXEC master.sys.xp_delete_files <value>", deleteBackup),
}

func deleteBackup(_ context.Context, s *session, words []string) error {
	return s.model().DeleteBackup(s.backupPath(words[0]))
}

func setsState(state, termination string) form {
	return commandForm("ALTER DATABASE <name> SET "+state+termination,
		func(_ context.Context, s *session, words []string) error {
			err := s.model().SetState(words[0], state)
			if err == nil && termination != "" {
				s.model().Catalog().Kill(using(words[0]))
			}
			return err
		})
}

func using(database string) func(*model.MasterSession) bool {
	return func(e *model.MasterSession) bool { return strings.EqualFold(e.Database, database) }
}

func dropDatabase(_ context.Context, s *session, words []string) error {
	if len(s.model().Catalog().Sessions(using(words[0]))) > 0 {
		return sqlError(3702, 16, "Cannot drop database \"%s\" because it is currently in use.", words[0])
	}
	return s.model().DropDatabase(words[0])
}

// backupPath maps a backup's path to a file in the fake's own directories; "" is the null device. The path itself is
// never opened, because statements may come from a contributed transcript. A file without a directory, or in the data
// directory, is the instance's own; any other is on the storage that instances share.
func (s *session) backupPath(path string) string {
	if strings.EqualFold(path, "NUL") {
		return ""
	}
	o := s.model().Options()
	directory := o.Dir
	if path = strings.TrimPrefix(path, dataPath(o)); strings.ContainsAny(path, `/\`) {
		directory = cmp.Or(o.BackupDir, o.Dir)
	}
	return filepath.Join(directory, fmt.Sprintf("%x.bak", sha256.Sum256([]byte(path))))
}

var moveOption = regexp.MustCompile(`^MOVE (` + text + `) TO ` + text + `$`)

// restoreDatabase takes the database, the file and the options: NORECOVERY, then any number of MOVE.
func restoreDatabase(_ context.Context, s *session, words []string) error {
	var moved []string
	for n, option := range splitOutsideQuotes(words[2], ',') {
		move := moveOption.FindStringSubmatch(normalizeSpace(option))
		switch {
		case n == 0 && option == "NORECOVERY":
		case n > 0 && move != nil:
			moved = append(moved, stripQuotes(move[1]))
		default:
			return sqlError(errorSyntax, 15, "Incorrect syntax. The fake does not restore WITH %s.", words[2])
		}
	}
	return s.model().Restore(words[0], s.backupPath(words[1]), false, moved)
}

// backUp takes DATABASE or LOG, the database and the file.
func backUp(ctx context.Context, s *session, words []string) error {
	return s.model().Backup(ctx, words[1], s.backupPath(words[2]), words[0] == "LOG")
}
