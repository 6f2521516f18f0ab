// Package hosthealth judges a database host by whether work gets done, not by whether the agent's query is answered in
// time. The evidence needs no database session and no catalog, so it is also there when the server is too busy to
// answer.
//
// The package is pure. The agent collects the evidence and acts on the verdict, and the witness reads the verdict in
// the agent's reports. Missing evidence never makes a host sick, and never excuses a server that does not answer.
package hosthealth

// State is the condition of a host.
type State uint8

// The states of a host.
const (
	Unknown    State = iota
	Working          // the database answers in time
	Overloaded       // it answers late or not at all, but gets work done; the load would follow a failover
	Sick             // a disk, the replication link or the CPU delivers far less than it should
	Hung             // no work gets done
)

// Disk is the condition of a disk, from the best to the worst.
type Disk uint8

// The conditions of a disk.
const (
	DiskUnknown Disk = iota
	DiskWell         // it may be busy
	// DiskSuspect has had the signs of a sick disk for a few seconds, but not for long enough. It raises nothing, but
	// no primary is moved there: hosts on one storage system turn sick seconds apart.
	DiskSuspect
	DiskSlow
	DiskHung
)

// IsSick reports whether the disk was seen to be slow or hung.
func (d Disk) IsSick() bool { return d >= DiskSlow }

// Progress is the work that a database was seen to do recently.
type Progress uint8

// The kinds of progress.
const (
	NoProgress Progress = iota
	Computing           // far more of its sessions want a CPU than there are CPUs; one that spins does not count
	Committing          // its clients commit, or a standby receives their commits
)

// Evidence is what is known about a host.
type Evidence struct {
	Running bool // the database's process exists
	Answers bool // the last health check was answered, and no probe has stalled
	Overdue bool // a probe has stalled, or neither an answer nor progress was seen, for longer than a healthy pause
	// WorksLate is set if several recent health checks were late while the database made progress.
	WorksLate bool
	Progress  Progress // it is read only while a check is late or the data disk hangs

	Disk      Disk // the worst of the disks under the data, the WAL and the tablespaces
	DataHung  bool // the disk under the data directory or the WAL is hung
	LossyLink bool
	CPUSteal  bool
}

// Verdict is the judgment of a host. The zero value claims nothing.
type Verdict struct {
	State State
	Disk  Disk // as in Evidence, and also known while the database is stopped
}

// Judge returns the verdict on a host.
func Judge(e Evidence) Verdict {
	v := Verdict{Disk: e.Disk}
	switch {
	case e.DataHung && e.Progress != Committing:
		v.State = Hung // The agent's test commit reads no page, so it may still succeed.
	case e.Running && e.Overdue:
		v.State = Hung
	case e.Disk.IsSick() || e.LossyLink || e.CPUSteal:
		v.State = Sick
	case !e.Running:
	case e.WorksLate:
		v.State = Overloaded
	case e.Answers:
		v.State = Working
	}
	return v
}
