// Package place says where a machine stands: in which site, which rack, on which hypervisor, and whatever else can fail
// as a whole. The configurations of agents and nodes take it, and the witness checks it by the same rules.
package place

import (
	"fmt"
	"slices"
	"strings"

	"github.com/witnessd/witnessd/proto/identity"
)

// Limit is how many keys a place may have.
const Limit = 8

// Place is what a configuration says, by key.
type Place map[string]Name

// Name is a value as somebody has typed it: 04 and 1.10 are names of racks, not numbers.
type Name string

// UnmarshalYAML takes the value as it stands in the file.
func (n *Name) UnmarshalYAML(raw []byte) error {
	*n = Name(strings.Trim(strings.TrimSpace(string(raw)), `"'`))
	return nil
}

// Texts are KEY=VALUE each, sorted: the form in which a place is told.
func (p Place) Texts() []string {
	texts := make([]string, 0, len(p))
	for key, value := range p {
		texts = append(texts, key+"="+string(value))
	}
	slices.Sort(texts)
	return texts
}

// Check refuses what is no place. The keys host and node are not free: they name the machines themselves.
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
