//go:build linux

package archive

import (
	"encoding/json"
	"fmt"
	"os"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/postgres/instance"
	"github.com/witnessd/witnessd/agent/engine/postgres/pgwal"
	"github.com/witnessd/witnessd/agent/warning"
	"github.com/witnessd/witnessd/internal/agentfile"
	"github.com/witnessd/witnessd/internal/sys/filesys"
	"github.com/witnessd/witnessd/internal/sys/proc"
)

// record is what a host knows of the archive beyond its archive_status. The operator may delete it at any time, so it
// is never cached.
type record struct {
	SystemID string `json:"system_id"`
	// Unarchived is where the WAL begins that a standby's primary had not archived at the last check; 0 on a primary.
	Unarchived pgwal.LSN `json:"unarchived,omitzero"`
	// Pushed is how far this host had archived its WAL when it last stopped being the primary.
	Pushed pgwal.Point `json:"pushed,omitzero"`
	Gaps   []gap       `json:"gaps,omitempty"`
}

// gap is a range of segments that this host could not archive.
type gap struct {
	First string `json:"first"`
	Last  string `json:"last"`
	// End is the end of the range, on the timeline of the former primary.
	End pgwal.Point `json:"end"`
	// Refused is true if the archive has refused the segments, and false if this host did not have them.
	Refused bool `json:"refused,omitempty"`
	// Unchecked is true if there was no restore_command to look for refused segments.
	Unchecked bool `json:"unchecked,omitempty"`
}

// isClosedBy reports whether the former primary has archived the range after all.
func (g gap) isClosedBy(pushed pgwal.Point) bool {
	return pushed.Timeline == g.End.Timeline && pushed.At >= g.End.At
}

func (g gap) warning(in *instance.Instance) engine.Warning {
	files := g.First
	if g.Last != g.First {
		files += " to " + g.Last
	}
	w := engine.Warning{
		Remedy:  "unless the archive has those files complete, take a base backup; then dismiss this warning",
		Command: "rm " + proc.ShellQuote(in.StateFile(agentfile.Archive)), CommandHost: in.HostName(),
	}
	const effect = "; point-in-time recovery cannot pass a gap"
	switch {
	case g.Unchecked:
		w.Text = "the agent has skipped " + files + " after refusals by archive_command, probably because the former " +
			"primary had archived that WAL; without restore_command it cannot check this"
	case g.Refused:
		w.Text = "archive_command refuses " + files + ", and restore_command delivers no usable copy" + effect
	default:
		w.Text = "the WAL archive may lack " + files + ", which the former primary had not archived, and which this " +
			"host no longer had at its promotion" + effect
	}
	return warning.ArchiveGap.If(g.Unchecked).Fill(w)
}

// readRecord returns the zero value for a file that is missing or damaged.
func readRecord(in *instance.Instance) record {
	var r record
	text, err := os.ReadFile(in.StateFile(agentfile.Archive))
	if err != nil || json.Unmarshal(text, &r) != nil {
		return record{}
	}
	return r
}

func writeRecord(in *instance.Instance, r record) error {
	name := in.StateFile(agentfile.Archive)
	if name == "" {
		return nil
	}
	text, err := json.Marshal(r)
	if err == nil {
		err = filesys.Replace(name, append(text, '\n'), true)
	}
	if err != nil {
		return fmt.Errorf("record which WAL is archived: %w", err)
	}
	return nil
}

// Forget deletes the record of an instance that leaves its pair.
func Forget(in *instance.Instance) error {
	if name := in.StateFile(agentfile.Archive); name != "" {
		return filesys.Remove(name)
	}
	return nil
}

// ReadPushed returns how far this host had archived its WAL when it last stopped being the primary, or the zero value.
func ReadPushed(in *instance.Instance) pgwal.Point { return readRecord(in).Pushed }
