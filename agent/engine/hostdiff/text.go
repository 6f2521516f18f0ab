package hostdiff

import (
	"fmt"
	"slices"
	"strings"
)

// AcceptRemedy tells the operator how to end a warning about [Result].Other.
const AcceptRemedy = "make the hosts equal, or list the names under accepted_differences in witness-agent.yaml " +
	"and restart the agent"

const (
	// maxValueLength is how many characters of a value are shown.
	maxValueLength = 80
	// A summary must fit into a warning of 1024 bytes. It has values up to the first limit, and names up to the second.
	maxSummaryValues, maxSummaryNames = 600, 900
)

// Join returns all differences with their values.
func Join(all []Difference) string {
	texts := make([]string, len(all))
	for i, d := range all {
		texts[i] = d.Text
	}
	return strings.Join(texts, "; ")
}

// Summarize returns the text of one warning: the first differences with their values, the next by name, and a count of
// the rest.
func Summarize(all []Difference) string {
	shown := min(1, len(all))
	for shown < len(all) && len(Join(all[:shown+1])) <= maxSummaryValues {
		shown++
	}
	var text strings.Builder
	text.WriteString(Join(all[:shown]))
	separator := "; also "
	for i, d := range all[shown:] {
		if text.Len()+len(d.Name) > maxSummaryNames {
			fmt.Fprintf(&text, " and %d more, which witness-agent doctor lists", len(all)-shown-i)
			break
		}
		text.WriteString(separator + d.Name)
		separator = ", "
	}
	return text.String()
}

func describeValues(name, primary string, want Setting, mirror string, have Setting) string {
	if want.Hidden || have.Hidden {
		return fmt.Sprintf("%s is not the same on %s and %s (its value stays on its host)", name, primary, mirror)
	}
	if max(len(want.Value), len(have.Value)) > maxValueLength {
		want.Value, have.Value = dropCommon(want.Value, have.Value), dropCommon(have.Value, want.Value)
	}
	return fmt.Sprintf("%s is %s on %s and %s on %s", name, want.display(), primary, have.display(), mirror)
}

// dropCommon shortens a long list, such as optimizer_switch, to the elements that the other list lacks.
func dropCommon(list, other string) string {
	all := strings.Split(list, ",")
	others := strings.Split(other, ",")
	own := slices.DeleteFunc(slices.Clone(all), func(element string) bool { return slices.Contains(others, element) })
	if len(own) == len(all) {
		return list
	}
	return strings.Join(append(own, "..."), ",")
}

func (s Setting) display() string {
	if s.Value == "" {
		return "empty"
	}
	if characters := []rune(s.Value); len(characters) > maxValueLength {
		return string(characters[:maxValueLength]) + "..."
	}
	return s.Value + s.Unit
}
