package warning

const corosync section = "Corosync clusters"

// Corosync clusters.
var (
	QdeviceRefused = corosync.declare("qdevice_refused", critical|notReady,
		"the agent closed a connection to its quorum device port")
	QdeviceAlgorithm = corosync.declare("qdevice_algorithm", critical|notReady,
		"the algorithm is not `ffsplit`")
	QdeviceTLS = corosync.declare("qdevice_tls", critical|notReady,
		"corosync-qdevice requires TLS")
	QdeviceTimeout = corosync.declare("qdevice_timeout", critical|notReady,
		"`quorum.device.timeout` is not supported")
	QdeviceUser = corosync.declare("qdevice_user", critical|notReady,
		"corosync-qdevice does not run as root")
	CorosyncConf = corosync.declare("corosync_conf", warning|notReady,
		"`corosync.conf` cannot be checked")
	SyncTimeout = corosync.declare("sync_timeout", warning,
		"corosync waits less for the vote than a decision can take")
	WaitForAll = corosync.declare("wait_for_all", critical|notReady,
		"`quorum.wait_for_all` is set")
	NoDescriptorStore = corosync.declare("no_descriptor_store", notice,
		"restarting the agent interrupts a lone node's quorum")
)
