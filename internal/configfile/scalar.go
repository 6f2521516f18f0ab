package configfile

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"time"

	"go.yaml.in/yaml/v4"
)

// ParseValue reads a single value as [DecodeYAML] does.
func ParseValue[T bool | time.Duration](text string) (value T, err error) {
	node, expected := normalizeScalar(text, reflect.TypeFor[T]())
	if node == nil {
		return value, fmt.Errorf("must be %s", expected)
	}
	err = node.Load(&value)
	return value, err
}

// normalizeScalar spells a single value so that the library reads it as its type requires. By itself, the library
// reads 030 as 24 and refuses "true" in quotes. If the text does not fit, the result is nil and what was expected.
func normalizeScalar(text string, t reflect.Type) (node *yaml.Node, expected string) {
	switch zero := reflect.Zero(t); {
	case t == reflect.TypeFor[time.Duration]():
		if _, err := time.ParseDuration(text); err != nil {
			return nil, fmt.Sprintf("a duration with its unit (ms, s, m or h), not %.40q: write %s", text,
				suggestDuration(text))
		}
		return newScalar(stringTag, text), ""
	case t.Kind() == reflect.String:
		return newScalar(stringTag, text), ""
	case t.Kind() == reflect.Bool:
		switch MatchWord(text, "true", "yes", "on", "false", "no", "off") {
		case "true", "yes", "on":
			return newScalar("!!bool", "true"), ""
		case "false", "no", "off":
			return newScalar("!!bool", "false"), ""
		}
		return nil, fmt.Sprintf("true or false (or yes, no, on, off), not %.40q", text)
	case zero.CanInt():
		n, ok := parseInteger(text)
		if !ok || zero.OverflowInt(n) {
			return nil, fmt.Sprintf("a whole number without a unit, not %.40q", text)
		}
		return newScalar("!!int", strconv.FormatInt(n, 10)), ""
	default:
		return nil, "left out: this program cannot read it from a file"
	}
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
