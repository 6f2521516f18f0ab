//go:build linux

package upgrade

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/hostfiles"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/filesys"
)

// planStandbyJob also accepts a standby that has lost its data since the check. It still needs the new version's paths
// and binaries, and only its paths can name the old version.
func planStandbyJob(configured instance.Config, old *instance.Instance, to int) (*job, error) {
	if old.Major() != "" {
		return planJob(configured, old, to)
	}
	if data, why := old.Data(); data == engine.DataUnknown {
		return nil, fmt.Errorf("%w: %s", engine.ErrNoData, why)
	}
	return planPaths(configured, old, instance.MajorOf(filepath.Base(filepath.Dir(configDir(old)))), to)
}

func (j *job) checkCloneAllowed() error {
	if !j.old.Cfg.Rejoin.AllowClone {
		return fmt.Errorf("%w: a standby is cloned after an upgrade; set rejoin.allow_clone", engine.ErrNeedsClone)
	}
	return nil
}

// checkClone checks that a standby can clone the upgraded primary beside its old data.
func (j *job) checkClone(ctx context.Context) error {
	rows, err := j.query(ctx, j.old.Cfg.Database,
		"select pg_tablespace_location(oid), pg_tablespace_size(oid) from pg_tablespace")
	if err != nil {
		return err
	}
	needs := map[string]int64{j.old.Cfg.DataDir: headroom}
	for _, row := range rows {
		dir := cmp.Or(row.Text(0), j.old.Cfg.DataDir)
		size := parseSize(row.Text(1))
		if deviceOf(dir) != deviceOf(filepath.Dir(dir)) {
			return fmt.Errorf("the tablespace at %s is a mount point, so it cannot be cloned; move it to a subdirectory", dir)
		}
		needs[dir] += size
		needs[j.old.Cfg.DataDir] += size / 10 // What a clone reserves for growth.
	}
	return cmp.Or(j.checkCloneAllowed(), checkSpace(needs, "a clone beside the old data"))
}

// checkUpgradedPrimary verifies that the peer is the pair's primary and runs the new version.
func checkUpgradedPrimary(ctx context.Context, in *instance.Instance, peer engine.Peer, version int) error {
	if err := in.VerifyPartner(ctx, peer); err != nil {
		return err
	}
	conn, err := in.DialPartner(ctx, peer.Address, in.Cfg.Database, true)
	if sqlconn.HasCode(err, sqlconn.CodeNoPassword) && in.Cfg.ReplicationPassfile != "" && peer.Password != nil {
		conn, err = in.DialWithTheirs(ctx, peer, err)
	}
	if err != nil {
		return err
	}
	defer sqlconn.CloseConn(ctx, conn)
	id, err := sqlconn.Identify(ctx, conn)
	if err != nil {
		return err
	}
	if id.Copy || id.SystemID != peer.SystemID || instance.MajorOf(conn.ParameterStatus("server_version")) != version {
		return fmt.Errorf("%s is not yet the pair's primary on PostgreSQL %d", peer.Host, version)
	}
	return nil
}

// saveOwnFiles leaves the configuration and certificates of the data directory where a clone looks for them.
func (j *job) saveOwnFiles() error {
	if empty, err := filesys.EmptyDir(j.old.Cfg.DataDir); empty || err != nil {
		return err
	}
	own, err := hostfiles.ReadOwnFiles(j.old)
	if err != nil {
		return fmt.Errorf("read this host's configuration and certificates: %w", err)
	}
	for name, file := range own {
		if isConfigFile(name) {
			file.Text = j.replacePaths(file.Text)
		}
		file.Link = string(j.replacePaths([]byte(file.Link)))
		own[name] = file
	}
	return j.next.Beside().WriteBeside(hostfiles.OwnFilesSuffix, own)
}
