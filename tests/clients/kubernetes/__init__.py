"""A Kubernetes cluster for the tests of the Helm chart: a real control plane, and one simulated machine."""
