package warning

const sick section = "Sick hosts"

// A sick host stays ready for a failover, and its warnings are critical so that the pair is shown at risk. Only a
// standby's sick disk prevents a switchover: for a primary, that is the way out.
var (
	DiskSlow = sick.declare("disk_slow", critical,
		"a disk under the data, the WAL or binlog, or a tablespace has got little done for `sick.disk_timeout`").
		vary("on a standby", critical|noSwitchover)
	DiskHung = sick.declare("disk_hung", critical,
		"a disk under the database has completed no request for `sick.disk_timeout`").
		vary("on a standby", critical|notReady|noSwitchover)
	LinkLossy = sick.declare("link_lossy", critical,
		"3 % of what this host sends to its partner's database has been lost for 12 s, and the link is not full").
		vary("on a replica", warning)
	CPUSteal = sick.declare("cpu_steal", critical,
		"for 12 s, a third of the CPU time was stolen, or a quota held the database below `sick.min_cpu_percent`").
		vary("on a replica", warning)
)
