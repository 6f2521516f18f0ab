// Package place describes a machine's failure domains, such as site, rack and hypervisor. Agent and node
// configurations and the witness validate them by the same rules.
package place

import (
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/proto/identity"
)

// Limit is the maximum number of keys in a Place.
const Limit = 8

// Place holds topology labels by key.
type Place map[string]Name

// Name is a label value, exactly as typed: 04 and 1.10 are rack names, not numbers.
type Name string

// UnmarshalYAML keeps the value exactly as written.
func (n *Name) UnmarshalYAML(raw []byte) error {
	*n = Name(strings.Trim(strings.TrimSpace(string(raw)), `"'`))
	return nil
}

// Texts returns the labels as sorted KEY=VALUE strings, the form used in the API.
func (p Place) Texts() []string {
	texts := make([]string, 0, len(p))
	for key, value := range p {
		texts = append(texts, key+"="+string(value))
	}
	slices.Sort(texts)
	return texts
}

// Check validates KEY=VALUE labels. The keys host and node are reserved for the machines themselves.
func Check(texts []string) error {
	if len(texts) > Limit {
		return fmt.Errorf("place has %d keys, at most %d are allowed", len(texts), Limit)
	}
	seen := map[string]bool{}
	for _, text := range texts {
		key, value, _ := strings.Cut(text, "=")
		if err := identity.CheckName("the key in place", key); err != nil {
			return err
		}
		if err := identity.CheckName("place."+key, value); err != nil {
			return err
		}
		if seen[key] || key == "host" || key == "node" {
			return fmt.Errorf("place.%s: choose another key, such as site, rack or hypervisor", key)
		}
		seen[key] = true
	}
	return nil
}
