// Package output defines the JSON documents that witnessctl prints with -o json where the output is not a message of
// the API. Scripts depend on them: fields may be added, but are never renamed or removed.
package output

// ErrorDocument describes a failed command. With -o json it is the value of "error" in the last line on stderr.
type ErrorDocument struct {
	Code     int               `json:"code"`
	Word     string            `json:"word"`
	What     string            `json:"what"`
	Why      string            `json:"why"`
	Reason   string            `json:"reason,omitempty"`
	Do       string            `json:"do,omitempty"`
	Metadata map[string]string `json:"metadata,omitempty"`
}

// Verification is the output of events verify.
type Verification struct {
	Events int    `json:"events"`
	First  uint64 `json:"first"`
	Last   uint64 `json:"last"`
	// LastWithoutHash is the last of the leading events that have no hash, or zero if all have one.
	LastWithoutHash uint64 `json:"last_without_hash,omitempty"`
	// FirstNotProven is set if the first event's content is unverified, because the preceding hash is unknown.
	FirstNotProven bool   `json:"first_not_proven,omitempty"`
	Head           string `json:"head"`
}

// Snapshot is the output of snapshot.
type Snapshot struct {
	Bytes     int64  `json:"bytes"`
	Encrypted bool   `json:"encrypted"`
	File      string `json:"file"`
}

// Version is the output of version.
type Version struct {
	Commit   string `json:"commit"`
	Go       string `json:"go"`
	Modified bool   `json:"modified"`
	Platform string `json:"platform"`
	Version  string `json:"version"`
}

// InitResult is the output of witness init.
type InitResult struct {
	Witness string     `json:"witness"`
	Files   []InitFile `json:"files"`
	Next    []string   `json:"next"` // shell commands that install the nodes
}

// InitFile is a file that witness init wrote or found.
type InitFile struct {
	Path string `json:"path"`
	// Result is "new", "unchanged", or "kept" for an existing file that differs from the generated one.
	Result string `json:"result"`
}
