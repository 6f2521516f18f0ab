package agentcmd

import "os"

// notifyShutdown delivers nothing: Windows has no such signal.
func notifyShutdown(chan os.Signal) (stop func()) { return func() {} }
