package action

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/witnessd/witnessd/test/check"
	"github.com/witnessd/witnessd/test/lab"
)

const (
	// headBytes is the larger page size of the two engines.
	headBytes = 16 << 10
	// minTableBytes is the size from which a table has a page in its middle that is neither its first nor its last.
	minTableBytes = 8 * headBytes
)

func dataDirOf(h *lab.Host) string { return filepath.Join(h.Path(lab.DataDir), "data") }

// damageFile damages one entry of the data directory. An os.Root keeps it from following a link out of there.
func damageFile(c *Call) {
	how, pick, _ := strings.Cut(c.Arg, ":")
	root, err := os.OpenRoot(dataDirOf(c.Host))
	if c.Must(err); err != nil {
		return
	}
	defer root.Close()
	for _, name := range orderFiles(root.FS(), how, strings.ReplaceAll(pick, ":", "/"), c.incident.tableFiles) {
		restore, err := applyToFile(root, name, how)
		if errors.Is(err, fs.ErrNotExist) {
			continue // a running server has deleted it
		}
		d := check.Damage{Target: check.File, Text: how + " " + name, Names: nameFile(name)}
		if how == "garble-page" {
			d.Target = check.TablePage
		}
		var cure func(*Call)
		if restore != nil {
			cure = func(operator *Call) {
				dir, err := os.OpenRoot(dataDirOf(c.Host))
				if operator.Must(err); err == nil {
					operator.Must(restore(dir), dir.Close())
				}
			}
		}
		c.Must(err)
		c.recordDamage(d, cure)
		return
	}
	c.Must(fmt.Errorf("step %s: the data directory has no such file", c.Text))
}

// plainName matches a name that any message might contain, such as global or 5.
var plainName = regexp.MustCompile(`^([a-z]+|\d{1,3})$`)

// quoteName returns the ways in which servers and agents quote a name.
func quoteName(name string) []string {
	return []string{`"` + name + `"`, "'" + name + "'", "`" + name + "`"}
}

// nameFile returns the words by which a message names a file or, on MariaDB, its table.
func nameFile(name string) []string {
	base := path.Base(name)
	switch table, _, hasExtension := strings.Cut(name, "."); {
	case plainName.MatchString(base) && base == name:
		return append(quoteName(name), "data/"+name)
	case plainName.MatchString(base):
		return []string{name}
	case hasExtension && base != name:
		return []string{base, table, strings.ReplaceAll(table, "/", ".")}
	}
	return []string{base}
}

var digits = regexp.MustCompile(`[0-9A-F]{2,}|[0-9]`)

// orderFiles returns the entries that can be damaged in that way, the drawn one first. Most files of a small database
// are those of its catalog, so a third of the picks draw from the tables, and a third among the shapes of names.
func orderFiles(dir fs.FS, how, pick string, tables []string) []string {
	var all []string
	shapes := map[string][]string{}
	_ = fs.WalkDir(dir, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && name != "." && canDamage(entry, how) { // A running server deletes files.
			shape := digits.ReplaceAllString(name, "#")
			if ext := path.Ext(name); ext != "" && path.Dir(name) != "." {
				shape = path.Dir(name) + "/*" + ext
			}
			all, shapes[shape] = append(all, name), append(shapes[shape], name)
		}
		return nil
	})
	switch number, err := strconv.Atoi(pick); {
	case how == "garble-page", err == nil && number%3 == 0:
		all = slices.DeleteFunc(all, func(name string) bool { return !slices.Contains(tables, name) })
	case err == nil && number%3 == 1:
		var ordered []string
		for _, shape := range orderBy(pick, slices.Collect(maps.Keys(shapes))) {
			ordered = append(ordered, orderBy(pick, shapes[shape])...)
		}
		return ordered
	}
	return orderBy(pick, all)
}

func canDamage(entry fs.DirEntry, how string) bool {
	info, err := entry.Info()
	switch {
	case err != nil:
		return false
	case how == "delete" || how == "owner" || how == "mode":
		return info.IsDir() || info.Mode().IsRegular()
	case how == "garble-page":
		return info.Mode().IsRegular() && info.Size() >= minTableBytes
	}
	return info.Mode().IsRegular() && info.Size() > 0
}

// applyToFile returns how to undo the damage, if an operator could: that of an owner, a mode or a configuration file.
func applyToFile(root *os.Root, name, how string) (restore func(*os.Root) error, err error) {
	info, err := root.Lstat(name)
	if err != nil {
		return nil, err
	}
	owner := info.Sys().(*syscall.Stat_t)
	restoreAccess := func(dir *os.Root) error {
		if _, err := dir.Lstat(name); errors.Is(err, fs.ErrNotExist) {
			return nil // a rewind or a clone has removed it
		}
		return errors.Join(dir.Chown(name, int(owner.Uid), int(owner.Gid)), dir.Chmod(name, info.Mode()))
	}
	if ext := path.Ext(name); ext == ".conf" || ext == ".cnf" {
		text, err := root.ReadFile(name)
		if err != nil {
			return nil, err
		}
		restore = func(dir *os.Root) error { return errors.Join(dir.WriteFile(name, text, 0o600), restoreAccess(dir)) }
	}
	head, noise := make([]byte, min(info.Size(), headBytes)), rand.NewChaCha8(sha256.Sum256([]byte(name)))
	switch how {
	case "delete":
		return restore, root.RemoveAll(name)
	case "owner":
		return restoreAccess, root.Chown(name, 0, 0)
	case "mode":
		return restoreAccess, root.Chmod(name, 0)
	}
	file, err := root.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		return nil, err
	}
	switch how {
	case "empty":
		err = file.Truncate(0)
	case "truncate":
		err = file.Truncate(info.Size() / 2)
	case "zero-head":
		_, err = file.Write(head)
	case "garble-head":
		_, _ = noise.Read(head) // never fails
		_, err = file.Write(head)
	case "garble-page":
		_, _ = noise.Read(head) // never fails
		_, err = file.WriteAt(head[:headBytes/2], info.Size()/2/headBytes*headBytes)
	default:
		err = fmt.Errorf("%q is no way to damage a file", how)
	}
	return restore, errors.Join(err, file.Close())
}
