// Package containerenv has what several programs must know about the project's container images.
package containerenv

import "os"

// AgentDir is the directory of a host's volume that holds the agent's files. The dot keeps it apart from MariaDB's
// databases, in whose directories a dot is encoded.
const AgentDir = ".witness-agent"

// IsInside reports whether this program runs in one of the images, which have neither systemd nor sudo.
func IsInside() bool { return os.Getenv("WITNESS_CONTAINER") != "" }
