package dbuser

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// CheckEnvironment validates the "environment" key of an engine's configuration. Its errors never quote a value.
func CheckEnvironment(vars map[string]string) error {
	var errs []error
	for _, name := range slices.Sorted(maps.Keys(vars)) {
		switch {
		case name == "" || strings.ContainsAny(name, "=\x00 \t\n"):
			errs = append(errs, fmt.Errorf("environment: %q is not the name of a variable", name))
		case name == "LC_ALL" || name == "LANGUAGE":
			errs = append(errs, fmt.Errorf("environment.%s must not be set: the agent sets it, because it reads the "+
				"database's messages", name))
		case strings.Contains(vars[name], "\x00"):
			errs = append(errs, fmt.Errorf("environment.%s must not contain a NUL character", name))
		}
	}
	return errors.Join(errs...)
}
