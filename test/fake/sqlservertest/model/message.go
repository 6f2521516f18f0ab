package model

import "strings"

// message is the gob-encoded unit of the endpoint protocol. The meaning of a field depends on the kind; each kind
// is declared in the file that handles it.
type message struct {
	Kind     string
	Session  string // mirroring_guid
	Database string

	Role      int8
	Seq       int32
	Forced    int32 // how many of the changes of role were forced services
	LSN       LSN
	Forks     []forkAt
	Records   []record
	Number    int  // of a configuration or a claim, to detect stale responses
	Cut       bool // truncate the log after LSN
	State     int8
	Suspend   bool
	Synced    bool
	Exposed   bool
	Force     bool
	Alive     bool
	Witness   string
	HasQuorum bool // the principal sees its witness
	Safety    int8
	SafetySeq int32
	Timeout   int32
	Name      string // @@SERVERNAME
	Other     string // endpoint of the other partner
	Error     *Error
	Body      []byte // of availability groups
}

// hello opens a connection, in both directions.
type hello struct {
	From string // address by which others know the endpoint
	To   string
	Name string
	Role string // PARTNER, WITNESS or ALL
	// Credential is the public key of the endpoint's certificate; "" for Windows authentication.
	Credential string
}

// Kinds that belong to no session.
const (
	kindPing  = "ping"
	kindGroup = "group"
)

// parseEndpoint converts TCP://host:port to host:port.
func parseEndpoint(text string) string {
	text = strings.ToLower(strings.TrimSpace(text))
	return strings.TrimPrefix(text, "tcp://")
}

// endpointURL returns an address as SQL Server shows it.
func endpointURL(address string) string {
	if address == "" {
		return ""
	}
	return "TCP://" + address
}

// foldName normalizes a database name for comparison.
func foldName(name string) string { return strings.ToLower(name) }
