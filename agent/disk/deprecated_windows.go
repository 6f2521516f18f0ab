package disk

import "github.com/witnessd/witnessd/internal/safefile"

// DataDir is [safefile.DataDir].
const DataDir = safefile.DataDir

// CloseDataDir calls [safefile.RestrictDataDir].
func CloseDataDir(account string) error { return safefile.RestrictDataDir(account) }
