package replicas

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"time"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
	"github.com/witnessd/witnessd/test/fleet"
)

// The kinds of event that runs look for.
const (
	promoted       = "PROMOTED"
	mirrorReplaced = "MIRROR_REPLACED"
	commitsSaved   = "COMMITS_SAVED"
)

// countOutOfTurn counts the responses that a host gave as a primary without being promoted, or after a later primary
// had responded. The answers are in order of arrival, and the primaries in order of promotion.
func countOutOfTurn(answers []fleet.Answer, primaries []string) (count int) {
	for _, a := range answers {
		switch i := slices.Index(primaries, a.Host); {
		case !a.Primary:
		case i < 0:
			count++
		default:
			primaries = primaries[i:]
		}
	}
	return count
}

// lossRule describes which acknowledged commits a run may lose. The zero value allows none.
type lossRule struct {
	allowed  bool          // if the host that acknowledged them reports them when it rejoins
	required bool          // the script has made sure of a loss
	exact    bool          // no commit was in flight, so the report must equal the clients' count
	limit    time.Duration // from the first lost commit to the last; 0: none
}

// maxInFlight bounds the commits that one host has made but not acknowledged: three clients with six sessions each.
const maxInFlight = 18

// savedCount finds the figure that an operator reads in a COMMITS_SAVED event.
var savedCount = regexp.MustCompile(`(\d+) (commit|transaction)`)

// judge compares the lost commits with the events. It returns the largest number that a host has reported, because
// hosts of one site report the same commits.
func (rule lossRule) judge(lost []fleet.Answer, events []*witnessv1.Event) (most int, problems []string) {
	if !rule.allowed {
		return 0, []string{fmt.Sprintf("%d acknowledged rows are lost, first row %d of %s at %s", len(lost), lost[0].Row,
			lost[0].Host, lost[0].At.UTC().Format(time.StampMilli))}
	}
	counted, reported := map[string]int{}, map[string]int{}
	for _, a := range lost {
		counted[a.Host]++
	}
	for _, e := range events {
		if match := savedCount.FindStringSubmatch(e.GetCause()); e.GetKind() == commitsSaved && match != nil {
			n, _ := strconv.Atoi(match[1]) // digits only
			reported[e.GetHost()] = max(reported[e.GetHost()], n)
			most = max(most, n)
		}
	}
	for host, n := range counted {
		if reported[host] < n {
			problems = append(problems, fmt.Sprintf("%s acknowledged %d lost rows, but reported %d", host, n, reported[host]))
		}
	}
	if extra := most - len(lost); extra < 0 || extra > maxInFlight || extra > 0 && rule.exact {
		problems = append(problems, fmt.Sprintf("the clients lost %d rows, but %d were reported", len(lost), most))
	}
	if span := spanOf(lost); rule.limit > 0 && span > rule.limit {
		problems = append(problems, fmt.Sprintf("the lost commits span %v, but the limit is %v", span, rule.limit))
	}
	return most, problems
}

func spanOf(commits []fleet.Answer) time.Duration {
	return commits[len(commits)-1].At.Sub(commits[0].At)
}
