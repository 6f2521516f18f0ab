package playground

import "syscall"

// macOS cannot adopt orphans. The only grandchild there is the built-in database, which exits with its agent.

func adoptOrphans() error                 { return nil }
func dieWithParent() *syscall.SysProcAttr { return nil }
func listDescendants(int) []int           { return nil }
