package witnessd

import "io/fs"

// Windows has ACLs instead of modes. New files inherit the directory's ACL, which is set at installation, so
// there is nothing to check.

func checkDirectory(string) error { return nil }

func checkEntry(string, string, fs.FileInfo, bool) error { return nil }

func checkSecret(string, string) error { return nil }
