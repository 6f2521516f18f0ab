// Package crash kills witness nodes, fills and corrupts their disks, and restores them from backups taken under
// load. Every acknowledged change must survive on every node. A node that cannot continue must name the faulty
// file and a remedy, and must never diverge.
//
// The nodes are real processes on loopback, with real files. The tests are short by default: -kills 1000 runs
// longer, and -seed repeats a sequence of kills.
package crash
