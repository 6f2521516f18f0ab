package cluster

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/witnessd/witnessd/internal/clock"
	"github.com/witnessd/witnessd/internal/corosync"
	"github.com/witnessd/witnessd/internal/safefile"
)

// conf is the corosync.conf that an administrator would edit on this node.
type conf struct {
	corosync.Settings
	file      corosync.File
	path      string
	shared    bool // Proxmox's cluster-wide file, which Proxmox copies to every node when config_version rises
	usesAgent bool // the quorum device is this host's agent
}

func (n *node) loadConf() (c conf, err error) {
	c.path = n.config.Cluster.CorosyncConf
	if dir := filepath.Join(n.etc, "pve"); exists(dir) {
		c.path, c.shared = filepath.Join(dir, "corosync.conf"), true
	}
	if c.file, err = corosync.Load(c.path); err != nil {
		return c, err
	}
	if c.Settings, err = c.file.Settings(); err != nil {
		return c, fmt.Errorf("%s: %w", c.path, err)
	}
	c.usesAgent = c.UsesDevice(n.listenAddress().String())
	return c, nil
}

func (n *node) printDryRun(c conf, next corosync.File) {
	if diff := corosync.Diff(c.file, next); diff != "" {
		n.printf("%s would change:\n%s", c.path, diff)
	} else {
		n.printf("%s needs no change", c.path)
	}
	n.printf("dry run: nothing was changed")
}

// installConf backs the file up, replaces it and reloads corosync. A reload makes both nodes read their own files.
func (n *node) installConf(ctx context.Context, c conf, next corosync.File) error {
	if c.file.String() != next.String() {
		backup := n.config.Cluster.CorosyncConf + ".before-witness-" + clock.Now().UTC().Format("20060102T150405.000Z")
		if err := safefile.Replace(backup, []byte(c.file.String()), true); err != nil {
			return fmt.Errorf("back up %s: %w", c.path, err)
		}
		if err := replaceFile(c.path, c.file.String(), next.String()); err != nil {
			return errors.Join(fmt.Errorf("edit %s: %w", c.path, err), safefile.Remove(backup))
		}
		n.printf("corosync: edited %s; the backup is %s", c.path, backup)
	}
	if c.shared {
		if err := waitUntil(ctx, stepTimeout, func() error { return n.checkLocalCopy(next) }); err != nil {
			return err
		}
	}
	if _, err := n.run(ctx, "corosync-cfgtool", "-R"); err != nil {
		return fmt.Errorf("reload corosync: %w; see journalctl -u corosync", err)
	}
	return nil
}

func (n *node) checkLocalCopy(shared corosync.File) error {
	path := n.config.Cluster.CorosyncConf
	local, err := corosync.Load(path)
	if err == nil && local.String() != shared.String() {
		return fmt.Errorf("%s differs from Proxmox's cluster-wide file; see journalctl -u pve-cluster", path)
	}
	return err
}

// replaceFile atomically replaces an administrator's file, unless it has been edited since it was read. Unlike
// safefile.Replace, it keeps the mode and a symbolic link, and avoids the name PATH.new: Proxmox's manual has
// administrators keep their drafts there, and both nodes may write the shared file at once.
func replaceFile(path, before, after string) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	old, err := os.Stat(path)
	if err != nil {
		return err
	}
	temp, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".tmp.*")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(temp.Name()) }()
	info, err := temp.Stat()
	if err == nil && info.Mode() != old.Mode() { // Proxmox's file system has fixed modes
		err = temp.Chmod(old.Mode())
	}
	if err == nil {
		_, err = temp.WriteString(after)
	}
	if err := errors.Join(err, temp.Sync(), temp.Close()); err != nil {
		return err
	}
	switch current, err := os.ReadFile(path); {
	case err != nil:
		return err
	case string(current) == after:
		return nil
	case string(current) != before:
		return errors.New("another program has just changed the file")
	}
	if err := os.Rename(temp.Name(), path); err != nil {
		return err
	}
	return safefile.SyncDir(filepath.Dir(path))
}
