package settings

import (
	"errors"
	"fmt"
)

// maxFaults limits the errors reported: a file that is not a configuration has one in each line.
const maxFaults = 10

// joinFaults joins the first errors and counts the rest.
func joinFaults(faults []error) error {
	if more := len(faults) - maxFaults; more > 0 {
		faults = append(faults[:maxFaults], fmt.Errorf("and %d more", more))
	}
	return errors.Join(faults...)
}

// at puts the place and the key, if there is one, before an error.
func at(p Place, key string, err error) error {
	if key == "" {
		return fmt.Errorf("%v: %w", p, err)
	}
	return fmt.Errorf("%v: %s: %w", p, key, err)
}

// errNotAllowed reports an invalid value.
func errNotAllowed(value, allowed string) error {
	return fmt.Errorf("%q is not %s", value, allowed)
}
