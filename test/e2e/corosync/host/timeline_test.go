package host

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// start is shortly before a new year, which the logs do not mention.
var start = time.Date(2026, 12, 31, 23, 59, 55, 0, time.UTC)

// parseScript parses a minute of a node that began in a ring of both. A number in the script sets the second.
func parseScript(script string) Timeline {
	lines := map[string]string{
		"alone":   "notice  [QUORUM] Sync members[1]: 2",
		"both":    "notice  [QUORUM] Sync members[2]: 1 2",
		"settled": "notice  [MAIN  ] Completed service synchronization, ready to provide service.",
		"yes":     "notice  [QUORUM] This node is within the primary component and will provide service.",
		"no":      "notice  [QUORUM] This node is within the non-primary component and will NOT provide any services.",
		"ended":   endMark,
	}
	var log strings.Builder
	at := start
	for word := range strings.FieldsSeq("both yes settled " + script) {
		if second, err := strconv.Atoi(word); err == nil {
			at = start.Add(time.Duration(second) * time.Second)
		} else {
			log.WriteString(at.Format(time.StampMilli) + " " + lines[word] + "\n")
		}
	}
	return ParseTimeline(log.String(), start.Add(time.Minute))
}

func TestTwoHolders(t *testing.T) {
	for _, c := range []struct {
		name, first, second string
		want                time.Duration
	}{
		{"whole", "", "", 0},
		{"the loser settles late", "1 alone settled", "1 alone 9 no settled", 0},
		{"handover", "1 alone settled 9 no", "1 alone no settled 9 yes", 0},
		{"early handover", "1 alone settled 7 no", "1 alone no settled 3 yes", 4 * time.Second},
		{"both win", "1 alone settled", "2 alone settled", 58 * time.Second},
		{"the holder waits in its next ring", "1 alone settled 2 alone 9 no settled", "1 alone no settled 8 yes", time.Second},
		{"the holder is off", "1 alone settled 2 ended", "1 alone no settled 3 yes", 0},
		{"rejoin", "1 alone settled 4 both", "1 alone no settled 3 both yes settled", 0},
	} {
		got := Intersect(parseScript(c.first).Select(Holds, start), parseScript(c.second).Select(Holds, start))
		if Sum(got) != c.want || c.want == 0 && len(got) > 0 {
			t.Errorf("%s: got %v, want %v in all", c.name, got, c.want)
		}
	}
}

func TestInstantCounts(t *testing.T) {
	if got := parseScript("1 alone no settled yes").Select(LacksQuorum, start); len(got) == 0 {
		t.Error("an instant without quorum was missed")
	}
	holder, loser := parseScript("1 alone settled"), parseScript("2 alone settled no")
	if got := Intersect(holder.Select(Holds, start), loser.Select(Holds, start)); len(got) == 0 {
		t.Error("an instant with two holders was missed")
	}
}

func TestLastVote(t *testing.T) {
	log := ""
	for _, step := range [][2]string{
		{"Cast vote timer is now scheduled every 5000ms voting NACK.", "NACK"},
		{"Cast vote timer is now stopped.", ""},
		{"Cast vote timer remains scheduled every 5000ms voting ACK.", "ACK"},
		{FormatEnd(start), ""},
	} {
		if log += step[0] + "\n"; LastVote(log) != step[1] {
			t.Errorf("after %q: got %q, want %q", step[0], LastVote(log), step[1])
		}
	}
}

func TestListOperations(t *testing.T) {
	got := ListOperations(`notice: Result of probe operation for service on c2: not running | rc=7
notice: Result of start operation for service on c2: ok | rc=0
notice: Result of stop operation for service on c2: error | rc=1`)
	if want := []string{"start service ok", "stop service error"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
