package protocol

import (
	"fmt"
	"slices"
	"strings"
)

// This file describes a machine's failure domains, such as site, rack and hypervisor. Agent and node
// configurations and the witness validate them by the same rules.

// MaxPlaceKeys is the maximum number of keys in a Place.
const MaxPlaceKeys = 8

// Place holds topology labels by key. A value is exactly as typed: 04 and 1.10 are rack names, not numbers.
type Place map[string]string

// Texts returns the labels as sorted KEY=VALUE strings, the form used in the API.
func (p Place) Texts() []string {
	texts := make([]string, 0, len(p))
	for key, value := range p {
		texts = append(texts, key+"="+value)
	}
	slices.Sort(texts)
	return texts
}

// CheckPlace validates KEY=VALUE labels. The keys host and node are reserved for the machines themselves.
func CheckPlace(texts []string) error {
	if len(texts) > MaxPlaceKeys {
		return fmt.Errorf("place has %d keys, at most %d are allowed", len(texts), MaxPlaceKeys)
	}
	seen := map[string]bool{}
	for _, text := range texts {
		key, value, _ := strings.Cut(text, "=")
		if err := CheckName("the key in place", key); err != nil {
			return err
		}
		if err := CheckName("place."+key, value); err != nil {
			return err
		}
		if seen[key] || key == "host" || key == "node" {
			return fmt.Errorf("place.%s: choose another key, such as site, rack or hypervisor", key)
		}
		seen[key] = true
	}
	return nil
}
