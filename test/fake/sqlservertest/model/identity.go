package model

import (
	"strings"
	"uuid"
)

// newID creates a GUID.
func newID() string { return strings.ToUpper(uuid.NewV4().String()) }
