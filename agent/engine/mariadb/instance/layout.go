//go:build linux

package instance

import (
	"cmp"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/agent/engine/dbuser"
	"github.com/witnessd/witnessd/agent/engine/mariadb/binlog"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// Layout is the arrangement of one instance's files.
type Layout struct {
	DataDir  string // without links
	User     dbuser.User
	Options  map[string]string // of the next start
	FileMode os.FileMode       // of the files that the server creates; 0: its default
}

var (
	redoFile = regexp.MustCompile(`^ib_logfile\d+$`)
	undoFile = regexp.MustCompile(`^undo\d{3}$`)
	ariaFile = regexp.MustCompile(`^aria_log(_control|\.\d{8})$`)
	// tableFile matches the files of a database's directory.
	tableFile = regexp.MustCompile(
		`^#sql|\.(opt|frm|par|ibd|isl|MYD|MYI|MAD|MAI|MRG|TRG|TRN|ARM|ARZ|ARN|CSM|CSV|TMD|TMM)$`)
	// backupFile matches the files that only describe a backup.
	backupFile = regexp.MustCompile(`^(xtrabackup_|mariadb_backup_|backup-my\.cnf$)`)
	// stateFile matches the other entries of a data directory that are valid only with its tables.
	stateFile = regexp.MustCompile(backupFile.String() +
		`|^(#|witness-(agent\.(json|truncated)|sequences|layout|vacant))|` +
		`^(ddl.*\.log|tc\.log|(multi-)?master.*\.info|relay-log.*\.info|` +
		`ibdata\d+|ibtmp\d+|grastate\.dat|gvwstate\.dat|galera\.cache|summary\.json|transactions\.sql|received\.binlog)$|` +
		`\.(\d{6,7}(\.idx)?|index|state|pid|~rec~|mrn(\..*)?)$`)
)

// joinPath interprets name relative to dir, unless it is absolute.
func joinPath(dir, name string) string {
	if filepath.IsAbs(name) {
		return filepath.Clean(name)
	}
	return filepath.Join(dir, name)
}

// resolve follows the links in a path, also those whose target is missing.
func resolve(path string) string {
	const maxLinks = 40
	for range maxLinks {
		target, err := filepath.EvalSymlinks(path)
		if err == nil || !os.IsNotExist(err) {
			return cmp.Or(target, path)
		}
		path = filepath.Join(resolve(filepath.Dir(path)), filepath.Base(path))
		if target, err = os.Readlink(path); err != nil {
			break
		}
		path = joinPath(filepath.Dir(path), target)
	}
	return path
}

// listDir returns the paths in a directory. A damaged copy may lack any directory, so that is no error.
func listDir(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		paths = append(paths, filepath.Join(dir, entry.Name()))
	}
	return paths
}

func isLink(path string) bool {
	_, err := os.Readlink(path)
	return err == nil
}

// isPlaceholder reports whether path is the empty db.opt with which a backup transfers a directory without files.
func isPlaceholder(path string) bool {
	if filepath.Base(path) != "db.opt" {
		return false
	}
	info, err := os.Stat(path)
	return err == nil && info.Size() == 0
}

// isDatabase tells a database's directory from one of the host's own.
func isDatabase(dir string) bool {
	return slices.ContainsFunc(listDir(dir), func(path string) bool {
		return filepath.Ext(path) == ".frm" || (filepath.Base(path) == "db.opt" && !isPlaceholder(path))
	})
}

func (l Layout) isInside(path string) bool { return filesys.IsWithin(l.DataDir, path) }

// optionPath returns the path that an option names, or the data directory.
func (l Layout) optionPath(name string) string { return joinPath(l.DataDir, l.Options[name]) }

// SystemFiles returns the files of InnoDB's system tablespace. There is at least one.
func (l Layout) SystemFiles() (paths []string) {
	for spec := range strings.SplitSeq(strings.Trim(cmp.Or(l.Options["innodb_data_file_path"], "ibdata1"), ";"), ";") {
		name, _, _ := strings.Cut(spec, ":")
		paths = append(paths, joinPath(l.optionPath("innodb_data_home_dir"), name))
	}
	return paths
}

// Locate returns where the server expects a top-level file of a backup, and whether InnoDB or Aria owns the file.
func (l Layout) Locate(name string) (path string, isEngineFile bool) {
	for _, path := range l.SystemFiles() {
		if filepath.Base(path) == name {
			return path, true
		}
	}
	var option string
	switch {
	case redoFile.MatchString(name):
		option = "innodb_log_group_home_dir"
	case undoFile.MatchString(name):
		option = "innodb_undo_directory"
	case ariaFile.MatchString(name):
		option = "aria_log_dir_path"
	case name == "ib_buffer_pool":
		option = "innodb_data_home_dir"
	}
	return filepath.Join(l.optionPath(option), name), option != ""
}

// Dirs returns the directories of the data, the storage engines, the binlog and the relay log.
func (l Layout) Dirs() []string {
	dirs := []string{l.DataDir, l.optionPath("innodb_log_group_home_dir"), l.optionPath("innodb_undo_directory"),
		l.optionPath("aria_log_dir_path")}
	for _, path := range slices.Concat(l.SystemFiles(), l.logBases()) {
		dirs = append(dirs, filepath.Dir(path))
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// logBases returns the configured paths of binlog and relay log, without the extension, which the server drops.
func (l Layout) logBases() (bases []string) {
	for _, option := range []string{"log_bin", "relay_log"} {
		if path := l.optionPath(option); path != l.DataDir {
			bases = append(bases, strings.TrimSuffix(path, filepath.Ext(path)))
		}
	}
	return bases
}

// StampSuffix follows the binlog's base name in the name of the agent's stamp, which goes wherever the binlog goes.
const StampSuffix = ".witness-stamp"

// logFiles returns the existing files of replication that options name.
func (l Layout) logFiles() (paths []string) {
	for _, base := range l.logBases() {
		files, _ := binlog.Files(base) // The pattern is valid.
		for _, path := range files {
			if strings.TrimSuffix(path, filepath.Ext(path)) == base {
				paths = append(paths, path, path+".idx")
			}
		}
		paths = append(paths, base+".index", base+".state", base+StampSuffix)
	}
	for _, option := range []string{"log_bin_index", "relay_log_index", "master_info_file", "relay_log_info_file"} {
		if path := l.optionPath(option); path != l.DataDir {
			paths = append(paths, path, path+".index")
		}
	}
	return slices.DeleteFunc(paths, func(path string) bool { return !filesys.Exists(path) || filesys.IsDir(path) })
}

// dataFiles maps the path of each file that a backup copies to its top-level name there: its own, or its database's.
func (l Layout) dataFiles() map[string]string {
	files := map[string]string{}
	for _, dir := range l.Dirs() {
		for _, path := range listDir(dir) {
			if located, isEngineFile := l.Locate(filepath.Base(path)); isEngineFile && located == path {
				files[path] = filepath.Base(path)
			}
		}
	}
	for _, dir := range listDir(l.DataDir) {
		if isLink(dir) && !isDatabase(dir) {
			continue
		}
		for _, path := range listDir(dir) {
			if tableFile.MatchString(filepath.Base(path)) {
				files[path] = filepath.Base(dir)
			}
			if remote := readRemotePath(path); remote != "" {
				files[remote] = filepath.Base(dir)
			}
		}
	}
	return files
}

// readRemotePath returns the tablespace that an .isl file names, or "". InnoDB writes one for DATA DIRECTORY.
func readRemotePath(path string) string {
	if filepath.Ext(path) != ".isl" {
		return ""
	}
	text, _ := os.ReadFile(path) // Most tables have none.
	if remote := strings.TrimSpace(string(text)); filepath.IsAbs(remote) && filepath.Ext(remote) == ".ibd" {
		return filepath.Clean(remote)
	}
	return ""
}

// TablespaceDirs returns the directories of the databases, which may be links or mount points, and of the tables with a
// DATA DIRECTORY.
func (l Layout) TablespaceDirs() (dirs []string) {
	for _, dir := range listDir(l.DataDir) {
		files := listDir(dir)
		if slices.ContainsFunc(files, func(path string) bool { return filepath.Ext(path) == ".frm" }) {
			dirs = append(dirs, dir)
		}
		for _, path := range files {
			if remote := readRemotePath(path); remote != "" {
				dirs = append(dirs, filepath.Dir(remote))
			}
		}
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// LinkedDatabases returns the names of the links to outside directories that hold a database, or could receive one.
func (l Layout) LinkedDatabases() (names []string) {
	for _, path := range listDir(l.DataDir) {
		if isLink(path) && filesys.IsDir(path) && !l.isInside(resolve(path)) && !slices.Contains(l.Dirs(), path) &&
			(isDatabase(path) || (l.User.CheckWritable(path) == nil && !hasFiles(path))) {
			names = append(names, filepath.Base(path))
		}
	}
	return names
}

func hasFiles(dir string) bool {
	return slices.ContainsFunc(listDir(dir), func(path string) bool { return !filesys.IsDir(path) })
}

// vacantFile marks a data directory from which setup has removed the database.
const vacantFile = agentfile.Vacant

// IsVacant reports whether a data directory holds no part of a database, and either only links and empty directories,
// or what setup has left there.
func IsVacant(dataDir string) bool {
	if filesys.Exists(filepath.Join(dataDir, "mysql", "db.frm")) { // The usual case must be cheap.
		return false
	}
	marked := filesys.Exists(filepath.Join(dataDir, vacantFile))
	for _, path := range listDir(dataDir) {
		if marked || isLink(path) {
			continue
		}
		if entries, err := os.ReadDir(path); err != nil || len(entries) > 0 {
			return false
		}
	}
	for path := range (Layout{DataDir: dataDir}).dataFiles() {
		if filesys.Exists(resolve(path)) {
			return false
		}
	}
	return true
}
