package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/witnessd/witnessd/internal/corosync"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// proxmoxLockTimeout is how long Proxmox's own tools wait for a lock.
const proxmoxLockTimeout = 10 * time.Second

// conf is the corosync.conf that an administrator would edit on this node.
type conf struct {
	corosync.Settings
	file      corosync.File
	path      string
	shared    bool // Proxmox's cluster-wide file, which Proxmox copies to every node when config_version rises
	usesAgent bool // the quorum device is this host's agent

	// beforeEdit, if set, runs as late as possible before the file is replaced: after the backup, and under the lock.
	beforeEdit func() error
}

func (n *node) loadConf() (c conf, err error) {
	c.path = n.config.Cluster.CorosyncConf
	if dir := filepath.Join(n.etc, "pve"); filesys.MayExist(dir) {
		c.path = filepath.Join(dir, "corosync.conf")
		c.shared = true
	}
	c.file, err = corosync.Load(c.path)
	if err != nil {
		return c, err
	}
	c.Settings, err = c.file.Settings()
	if err != nil {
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
		if err := filesys.Replace(backup, []byte(c.file.String()), true); err != nil {
			return fmt.Errorf("back up %s: %w", c.path, err)
		}
		if err := c.replaceWith(ctx, next); err != nil {
			return errors.Join(fmt.Errorf("edit %s: %w", c.path, err), filesys.Remove(backup))
		}
		n.printf("corosync: edited %s; the backup is %s", c.path, backup)
	}
	n.found.installed = next.String()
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

// replaceWith replaces the file. Every writer of Proxmox's file holds a cluster-wide lock, which is a directory.
func (c conf) replaceWith(ctx context.Context, next corosync.File) error {
	if c.shared {
		lock := filepath.Join(filepath.Dir(c.path), "priv", "lock", "file-corosync_conf")
		err := waitUntil(ctx, proxmoxLockTimeout, func() error {
			err := cmp.Or(os.MkdirAll(filepath.Dir(lock), 0o700), os.Mkdir(lock, 0o700))
			if err != nil {
				_ = os.Chtimes(lock, time.Unix(0, 0), time.Unix(0, 0)) // asks Proxmox to release the lock if it has expired
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("take Proxmox's lock: %w", err)
		}
		defer func() { _ = os.Remove(lock) }() // or else it expires after two minutes
	}
	if c.beforeEdit != nil {
		if err := c.beforeEdit(); err != nil {
			return err
		}
	}
	return replaceFile(c.path, c.file.String(), next.String())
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
// filesys.Replace, it keeps attributes and a symbolic link, and avoids the name PATH.new: Proxmox's manual has
// administrators keep their drafts there, and both nodes may write the shared file at once.
func replaceFile(path, before, after string) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	temp, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".tmp.*")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(temp.Name()) }()
	if err = copyAttributes(path, temp); err == nil {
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
	return filesys.SyncDir(filepath.Dir(path))
}
