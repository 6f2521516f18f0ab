package tsql

import (
	"fmt"
	"strings"
)

// NullDevice as a backup file discards the backup, on Linux too. Such a backup satisfies automatic seeding but restores
// nothing, so use it only for scratch databases.
const NullDevice = "NUL"

// BackupDatabase writes a full backup, replacing the file's contents. A file without a directory goes to the instance's
// backup directory.
func BackupDatabase(database, file string) Statement {
	return statement("BACKUP DATABASE %s TO DISK = %s WITH FORMAT", Name(database), Literal(file))
}

// BackupLog writes a log backup, replacing the file's contents. It fails with error 4214 before the first full backup.
func BackupLog(database, file string) Statement {
	return statement("BACKUP LOG %s TO DISK = %s WITH FORMAT", Name(database), Literal(file))
}

// DatabaseFiles returns name (the logical name) and type_desc (ROWS, LOG and others) of a database's files.
func DatabaseFiles(database string) Statement {
	return statement("SELECT name, type_desc FROM sys.master_files WHERE database_id = DB_ID(%s)", Literal(database))
}

// Move gives a file of a restored database a new path.
type Move struct{ LogicalName, Path string }

// Moves places files, the result of DatabaseFiles on the source, in the data_path and log_path of the target's
// ServerProperties. Without them a restore uses the source's paths, which may be missing or in use on the target.
func Moves(database string, files Rows, dataPath, logPath string) []Move {
	base := strings.Map(func(r rune) rune {
		if strings.ContainsRune(`\/:*?"<>|`, r) {
			return '_'
		}
		return r
	}, database)
	moves := make([]Move, len(files))
	for i, file := range files {
		directory := dataPath
		extension := "mdf"
		if file["type_desc"] == "LOG" {
			directory = logPath
			extension = "ldf"
		}
		moves[i] = Move{fmt.Sprint(file["name"]), JoinPath(directory, fmt.Sprintf("%s_%d.%s", base, i+1, extension))}
	}
	return moves
}

// JoinPath joins a directory on the server, whose platform may differ from ours, and a file name.
func JoinPath(directory, file string) string {
	switch {
	case directory == "", strings.HasSuffix(directory, "/"), strings.HasSuffix(directory, `\`):
		return directory + file
	case strings.Contains(directory, `\`):
		return directory + `\` + file
	}
	return directory + "/" + file
}

// RestoreDatabase restores a full backup and leaves the database RESTORING, as a mirror or secondary needs it.
func RestoreDatabase(database, file string, moves ...Move) Statement {
	s := statement("RESTORE DATABASE %s FROM DISK = %s WITH NORECOVERY", Name(database), Literal(file))
	for _, m := range moves {
		s.Text += ", MOVE " + Literal(m.LogicalName) + " TO " + Literal(m.Path)
	}
	return s
}

// RestoreLog applies a log backup and leaves the database RESTORING. Mirroring needs at least one.
func RestoreLog(database, file string) Statement {
	return statement("RESTORE LOG %s FROM DISK = %s WITH NORECOVERY", Name(database), Literal(file))
}

// DeleteFile deletes a file, given with its directory. It needs SQL Server 2019. Microsoft does not document it.
func DeleteFile(file string) Statement {
	return statement("EXEC master.sys.xp_delete_files %s", Literal(file))
}

// DeleteBackup is DeleteFile for older versions. It deletes only backups, and may leave the file without an error.
func DeleteBackup(file string) Statement {
	return statement("EXEC master.sys.xp_delete_file 0, %s", Literal(file))
}

// CopyOnly makes a backup leave the log chain and the differential base alone.
func CopyOnly(backup Statement) Statement { return Statement{Text: backup.Text + ", COPY_ONLY"} }
