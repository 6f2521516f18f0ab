package configfile

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// ParseValue reads a single value as [DecodeYAML] does.
func ParseValue[T bool | time.Duration](text string) (value T, err error) {
	if expected := setScalar(text, reflect.ValueOf(&value).Elem()); expected != "" {
		err = fmt.Errorf("must be %s", expected)
	}
	return value, err
}

// setScalar sets into from the text of a single value. If the text does not fit, it returns what was expected.
func setScalar(text string, into reflect.Value) (expected string) {
	switch {
	case into.Type() == reflect.TypeFor[time.Duration]():
		d, err := time.ParseDuration(text)
		if err != nil {
			return fmt.Sprintf("a duration with its unit (ms, s, m or h), not %.40q: write %s", text, suggestDuration(text))
		}
		into.SetInt(int64(d))
	case into.Kind() == reflect.String:
		into.SetString(text)
	case into.Kind() == reflect.Bool:
		switch MatchWord(text, "true", "yes", "on", "false", "no", "off") {
		case "true", "yes", "on":
			into.SetBool(true)
		case "false", "no", "off":
			into.SetBool(false)
		default:
			return fmt.Sprintf("true or false (or yes, no, on, off), not %.40q", text)
		}
	case into.CanInt():
		n, ok := parseInteger(text)
		if !ok || into.OverflowInt(n) {
			return fmt.Sprintf("a whole number without a unit, not %.40q", text)
		}
		into.SetInt(n)
	default:
		return "left out: this program cannot read it from a file"
	}
	return ""
}

// parseInteger reads integers as YAML 1.2 does: a leading zero does not mean octal, 0o does. 30.0 and 1e3 are whole
// numbers too.
func parseInteger(text string) (int64, bool) {
	text = strings.ReplaceAll(text, "_", "")
	for _, base := range []int{10, 0} {
		if n, err := strconv.ParseInt(text, base, 64); err == nil {
			return n, true
		}
	}
	f, err := strconv.ParseFloat(text, 64)
	return int64(f), err == nil && f == math.Trunc(f) && math.Abs(f) < 1<<53
}

// suggestDuration returns the probable meaning of an invalid duration.
func suggestDuration(text string) string {
	const example = "30s, for example"
	text = strings.ToLower(strings.Join(strings.Fields(text), ""))
	unit := strings.TrimLeft(text, "0123456789.")
	number := strings.TrimSuffix(text, unit)
	value, err := strconv.ParseFloat(number, 64)
	if err != nil || len(text) > 20 {
		return example
	}
	switch strings.TrimSuffix(unit, "s") {
	case "", "sec", "second":
		return number + "s"
	case "min", "minute":
		return number + "m"
	case "hr", "hour":
		return number + "h"
	case "d", "day":
		return strconv.FormatFloat(24*value, 'f', -1, 64) + "h"
	}
	if _, err := time.ParseDuration(text); err == nil {
		return text
	}
	return example
}
