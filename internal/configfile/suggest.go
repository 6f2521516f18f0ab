package configfile

import (
	"reflect"
	"slices"
	"strings"
)

// suggestKeys returns the configuration keys that resemble a misspelled key.
func suggestKeys(typed string, into reflect.Type) []string {
	var best []string
	least := (len(typed) + 2) / 3
	for key := range keysOf(into, map[reflect.Type]bool{}) {
		switch d := EditDistance(typed, key); {
		case d < least:
			best = []string{key}
			least = d
		case d == least:
			best = append(best, key)
		}
	}
	slices.Sort(best)
	return best
}

// keysOf returns the keys of a configuration at all levels.
func keysOf(t reflect.Type, seen map[reflect.Type]bool) map[string]bool {
	keys := map[string]bool{}
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || seen[t] {
		return keys
	}
	seen[t] = true
	for field := range t.Fields() {
		key, _, _ := strings.Cut(field.Tag.Get("yaml"), ",")
		if key == "-" {
			continue
		}
		if key != "" {
			keys[key] = true
		}
		for below := range keysOf(field.Type, seen) {
			keys[below] = true
		}
	}
	return keys
}

// EditDistance returns the number of insertions, deletions, substitutions and adjacent transpositions that turn
// one word into the other.
func EditDistance(a, b string) int {
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		for j := range d[i] {
			if i == 0 || j == 0 {
				d[i][j] = i + j
				continue
			}
			change := d[i-1][j-1]
			if a[i-1] != b[j-1] {
				change++
			}
			d[i][j] = min(change, d[i-1][j]+1, d[i][j-1]+1)
			if i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1] {
				d[i][j] = min(d[i][j], d[i-2][j-2]+1)
			}
		}
	}
	return d[len(a)][len(b)]
}
