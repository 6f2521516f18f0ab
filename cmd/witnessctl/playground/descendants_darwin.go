package playground

import "syscall"

// macOS cannot adopt orphans. The only grandchildren there are the built-in database, which exits with its agent, and
// the watchdog process, which exits within a lease.

func adoptOrphans() error                 { return nil }
func dieWithParent() *syscall.SysProcAttr { return nil }
func listDescendants(int) []int           { return nil }
