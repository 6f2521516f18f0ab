package view

import (
	"fmt"
	"time"

	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// backupGrace is by how much a backup may be late beyond a second interval: nodes check once a minute.
const backupGrace = 2 * time.Minute

// Backup gives the age and place of the newest periodic backup on the nodes that answer. It is empty if they are all
// of a release that writes none.
func Backup(s *witnessv1.GetStatusResponse) table.Cell {
	var newest *witnessv1.NodeStatus
	reported := false
	enabled := false
	for _, n := range s.GetNodes() {
		b := n.GetBackup()
		reported = reported || b != nil
		enabled = enabled || b.GetInterval() != nil
		if b.GetLast() != nil && (newest == nil || b.GetLast().AsTime().After(newest.GetBackup().GetLast().AsTime())) {
			newest = n
		}
	}
	switch {
	case !reported:
		return table.Cell{}
	case !enabled:
		return table.Cell{Text: "periodic backups are turned off (backup.interval)", Style: table.Warn}
	case newest == nil:
		return table.Cell{Text: "no backup yet: nodes write one within a minute of having a leader", Style: table.Warn}
	}
	b := newest.GetBackup()
	age := max(0, s.GetAt().AsTime().Sub(b.GetLast().AsTime())).Truncate(time.Second)
	c := table.Cell{Text: table.Clean(fmt.Sprintf("last witness backup %s ago, on %s in %s",
		Duration(age), newest.GetId(), b.GetDir()))}
	if interval := b.GetInterval().AsDuration(); age > 2*interval+backupGrace {
		c.Text = c.Text + "; OVERDUE, one is due every " + Duration(interval)
		c.Style = table.Warn
	}
	return c
}

// backupLine is Backup for a terminal.
func (v View) backupLine(s *witnessv1.GetStatusResponse) string {
	if c := Backup(s); c.Text != "" {
		return v.renderLines([]table.Cell{c})
	}
	return ""
}

// backupFailures names each node whose last backup has failed.
func backupFailures(s *witnessv1.GetStatusResponse) []table.Cell {
	var list []table.Cell
	for _, n := range s.GetNodes() {
		if why := n.GetBackup().GetError(); why != "" {
			list = append(list, table.Cell{Text: table.Clean("backups of " + n.GetId() + " fail: " + why), Style: table.Warn})
		}
	}
	return list
}
