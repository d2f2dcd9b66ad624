//go:build ignore

// Command manifests validates Kubernetes manifests against the types in k8s.io/api, and treats unknown fields as
// errors. It is built with kubernetes.mod, which keeps those dependencies out of the main module:
//
//	go run -modfile kubernetes.mod manifests.go kubernetes.yaml kubernetes-restore.yaml
package main

import (
	"bytes"
	"fmt"
	"os"

	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"
)

func main() {
	var documents [][]byte
	for _, file := range os.Args[1:] {
		text, err := os.ReadFile(file)
		if err != nil {
			fail(err)
		}
		text = bytes.ReplaceAll(text, []byte("@NODE@"), []byte("1"))
		text = bytes.ReplaceAll(text, []byte("@VOLUME@"), []byte("data"))
		documents = append(documents, bytes.Split(text, []byte("\n---\n"))...)
	}
	kinds := map[string]any{
		"v1 Service": &core.Service{}, "policy/v1 PodDisruptionBudget": &policy.PodDisruptionBudget{},
		"apps/v1 StatefulSet": &apps.StatefulSet{}, "v1 Pod": &core.Pod{},
		"v1 PersistentVolumeClaim": &core.PersistentVolumeClaim{}, "v1 ConfigMap": &core.ConfigMap{},
	}
	clients := &core.Service{}
	for _, document := range documents {
		var head struct {
			APIVersion, Kind string
			Metadata         struct{ Name string }
		}
		if err := yaml.Unmarshal(document, &head); err != nil {
			fail(err)
		}
		kind := head.APIVersion + " " + head.Kind
		object := kinds[kind]
		if head.Metadata.Name == "paxbench-client" {
			object = clients
		}
		if object == nil {
			fail(fmt.Errorf("unknown kind %q", kind))
		}
		if err := yaml.UnmarshalStrict(document, object); err != nil {
			fail(fmt.Errorf("%s: %w", kind, err))
		}
		fmt.Println("ok:", kind)
	}
	// The types cannot check that names and labels match across objects.
	service, set, budget := kinds["v1 Service"].(*core.Service), kinds["apps/v1 StatefulSet"].(*apps.StatefulSet),
		kinds["policy/v1 PodDisruptionBudget"].(*policy.PodDisruptionBudget)
	labels := set.Spec.Template.Labels
	for _, selector := range []map[string]string{service.Spec.Selector, set.Spec.Selector.MatchLabels,
		budget.Spec.Selector.MatchLabels, clients.Spec.Selector} {
		if len(selector) == 0 {
			fail(fmt.Errorf("a selector is empty"))
		}
		for k, v := range selector {
			if labels[k] != v {
				fail(fmt.Errorf("the pods have no label %s=%s", k, v))
			}
		}
	}
	if set.Spec.ServiceName != service.Name || service.Spec.ClusterIP != core.ClusterIPNone ||
		!service.Spec.PublishNotReadyAddresses {
		fail(fmt.Errorf("the StatefulSet needs a headless service that publishes the addresses of pods that are not ready"))
	}
	if clients.Spec.PublishNotReadyAddresses {
		fail(fmt.Errorf("the service for clients must lead only to ready pods"))
	}
	if set.Spec.PodManagementPolicy == apps.ParallelPodManagement &&
		set.Spec.UpdateStrategy.Type != apps.OnDeleteStatefulSetStrategyType {
		fail(fmt.Errorf("with podManagementPolicy Parallel, only updateStrategy OnDelete keeps a majority running"))
	}
	claim, pod := kinds["v1 PersistentVolumeClaim"].(*core.PersistentVolumeClaim), kinds["v1 Pod"].(*core.Pod)
	want := set.Spec.VolumeClaimTemplates[0].Name + "-" + set.Name + "-1"
	if claim.Name != want || pod.Spec.Volumes[0].PersistentVolumeClaim.ClaimName != want {
		fail(fmt.Errorf("the restore must write to the claim %s, or the node starts on an empty volume", want))
	}
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}
