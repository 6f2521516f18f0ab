package console

import (
	"net/http"
	"time"

	"github.com/witnessd/witnessd/internal/view"
	"github.com/witnessd/witnessd/internal/view/table"
	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

type witnessData struct {
	Quorum    table.Cell
	Version   table.Cell
	Nodes     table.Table
	Messages  []table.Cell
	Backup    table.Cell // by witnessctl snapshot
	Periodic  table.Cell // the backups that nodes write
	Disks     []table.Cell
	Diagnoses []diagnosis
	Trouble   string // why there is no status
	Log       string
	Expiry    string // of the first node certificate
}

// witnessPage shows the nodes and their warnings.
func (c *Console) witnessPage(r *http.Request) (page, error) {
	p := c.awaitSnapshot(r.Context())
	s := p.status
	alone := p.alone
	if !p.hasRecentStatus() {
		var err error
		if s, err = c.fetchStatus(r.Context(), true, requestTimeout); err != nil {
			d := witnessData{Diagnoses: diagnoseWitness(p), Trouble: errorText(err)}
			return page{Template: "witness", Title: "Witness", Status: http.StatusBadGateway, Data: d}, nil
		}
		alone = true // a local view is available at once, even without a leader
	}
	return page{Template: "witness", Title: "Witness", Data: witnessData{
		Quorum: quorumCell(p, s, alone), Version: view.Versions(s), Nodes: view.Nodes(s, alone).Clean(),
		Messages: view.NodeWarnings(s), Disks: view.Disks(s), Backup: c.backupCell(p.backup, s), Log: view.Log(s),
		Periodic: view.Backup(s), Expiry: c.describeExpiry(s), Diagnoses: diagnoseWitness(p),
	}}, nil
}

// describeExpiry names the node certificate that expires first, or returns "" if no node reports one.
func (c *Console) describeExpiry(s *witnessv1.GetStatusResponse) (text string) {
	var first time.Time
	for _, n := range s.GetNodes() {
		if at := n.GetCertificateExpires(); at != nil && (text == "" || at.AsTime().Before(first)) {
			first = at.AsTime()
			text = c.formatTime(at.AsTime()) + ", on " + n.GetId()
		}
	}
	return text
}

// maxBackupAge is the age at which the last backup is shown as a warning.
const maxBackupAge = 7 * 24 * time.Hour

// backupCell shows when the last backup was taken, and by whom.
func (c *Console) backupCell(e *witnessv1.Event, s *witnessv1.GetStatusResponse) table.Cell {
	if e == nil {
		return table.Cell{Text: "none in the history: see witnessctl snapshot", Style: table.Warn}
	}
	ago := max(0, s.GetAt().AsTime().Sub(e.GetAt().AsTime()))
	cell := table.Cell{Text: c.formatTime(e.GetAt().AsTime()) + ", " + view.Duration(ago) + " ago, by " + e.GetBy()}
	if ago > maxBackupAge {
		cell.Style = table.Warn
	}
	return cell
}
