package checks

// This file recognizes an instance that Patroni, repmgr or pg_auto_failover manages. Two failover managers would
// undo each other's settings and promote different hosts.
//
// It only reads this host's processes and files, and needs no running server. It does not see a manager on another host
// or in another PID namespace.
