package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	witnessv1 "github.com/witnessd/witnessd/proto/gen/witness/v1"
)

// agentStatus is the running agent's response to GET /cluster.
type agentStatus struct {
	hasVote        bool
	witnessAnswers bool
	report         *witnessv1.ClusterReport
	answer         *witnessv1.ClusterAnswer // nil: the witness knows no cluster of this host
}

func fetchAgentStatus(ctx context.Context, address string) (agentStatus, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+"/cluster", nil)
	if err != nil {
		return agentStatus{}, err
	}
	// The default transport would use a proxy from the environment.
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	response, err := client.Do(request)
	if err != nil {
		return agentStatus{}, fmt.Errorf("the agent does not answer (%w); see journalctl -u %s", err, agentUnit)
	}
	defer response.Body.Close()
	var body struct {
		WitnessAnswers bool             `json:"witness_answers"`
		Report         json.RawMessage  `json:"report"`
		Answer         *json.RawMessage `json:"answer"`
	}
	s := agentStatus{hasVote: response.StatusCode == http.StatusOK, report: &witnessv1.ClusterReport{}}
	decoder := protojson.UnmarshalOptions{DiscardUnknown: true}
	if err = json.NewDecoder(io.LimitReader(response.Body, 1<<20)).Decode(&body); err == nil {
		s.witnessAnswers, err = body.WitnessAnswers, decoder.Unmarshal(body.Report, s.report)
	}
	if err == nil && body.Answer != nil {
		s.answer = &witnessv1.ClusterAnswer{}
		err = decoder.Unmarshal(*body.Answer, s.answer)
	}
	if err != nil {
		return agentStatus{}, fmt.Errorf("the running agent serves no cluster (%s: %w); restart it", response.Status, err)
	}
	return s, nil
}

// askWitness returns the agent's status if it contains a fresh answer from the witness.
func (n *node) askWitness(ctx context.Context) (agentStatus, error) {
	s, err := n.askAgent(ctx)
	switch {
	case err != nil:
		return agentStatus{}, err
	case !s.witnessAnswers:
		return agentStatus{}, errors.New("the witness does not answer the agent; see witnessctl status and journalctl -u " +
			agentUnit)
	case s.answer == nil:
		return agentStatus{}, fmt.Errorf("the witness knows no cluster of this host; "+
			"run witnessctl cluster add NAME --host %s",
			n.config.Host)
	}
	return s, nil
}

// isConnected reports whether a node's corosync-qdevice is connected to its agent.
func isConnected(r *witnessv1.ClusterReport) bool {
	return r.GetQdevice() == witnessv1.QdeviceState_QDEVICE_STATE_UP ||
		r.GetQdevice() == witnessv1.QdeviceState_QDEVICE_STATE_STALLED
}
