//go:build linux

package hostfiles

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"slices"

	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
)

// ReplaceDamaged substitutes a clone's configuration files for those that a storage fault has destroyed, with which the
// clone would not start either. It returns their names. A file that the server needs but may not read gets new
// attributes.
func (own OwnFiles) ReplaceDamaged(in *instance.Instance, clone string) (replaced []string, err error) {
	if len(own) == 0 {
		return nil, nil
	}
	root, err := os.OpenRoot(clone)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	refs := ConfigReferences(in, in.Cfg.DataDir)
	theirs := ConfigReferences(in, clone)
	// A file precedes those that it includes.
	for _, name := range slices.Concat(theirs.Included, refs.Included, slices.Sorted(maps.Keys(own))) {
		file := own[name]
		included := slices.Contains(refs.Included, name) || slices.Contains(theirs.Included, name)
		required := name == "postgresql.conf" || name == "pg_hba.conf" ||
			(slices.Contains(replaced, "postgresql.conf") && slices.Contains(theirs.SettingFiles, name) && !own.Covers(name))
		switch {
		case file.repaired, file.Link != "", BelongsToDatabase(name):
		case file.unread, included && (slices.Contains(file.Text, 0) || (required && len(file.Text) == 0)):
			text, err := root.ReadFile(name)
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return replaced, err
			}
			own[name] = ownFile{Text: text, Mode: file.Mode | 0o600, repaired: true}
			replaced = append(replaced, name)
		case file.Text != nil && refs.has(name) && errors.Is(in.CheckReadable(name), fs.ErrPermission):
			own[name] = ownFile{Text: file.Text, Mode: file.Mode | 0o600, repaired: true}
		}
	}
	return replaced, nil
}
