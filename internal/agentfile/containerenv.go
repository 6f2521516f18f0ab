package agentfile

import "os"

// This file has what several programs must know about the project's container images.

// ContainerDir is the directory of a host's volume that holds the agent's files. The dot keeps it apart from MariaDB's
// databases, in whose directories a dot is encoded.
const ContainerDir = ".witness-agent"

// IsInContainer reports whether this program runs in one of the images, which have neither systemd nor sudo.
func IsInContainer() bool { return os.Getenv("WITNESS_CONTAINER") != "" }
