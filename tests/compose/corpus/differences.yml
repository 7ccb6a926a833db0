# Case -> why our canonical form differs from docker compose's (5.5.1). A test fails when one of these no longer
# differs, so that the list stays true.
attributes/build_ssh: docker compose cannot print SSH keys with a path as JSON (its encoder fails); we print the list
attributes/cpu_durations: the specification takes durations for cpu_rt_runtime and cpu_rt_period; docker compose refuses them
attributes/credential_spec: docker compose leaves out a config that only credential_spec uses; ours stays, so that the output loads again
attributes/depends_on_optional_missing: the specification only warns when a dependency with required false is not there; docker compose refuses its own output for profiles
attributes/interpolation_keys: docker compose doubles dollar signs in keys too, which are not interpolated when read back
attributes/models: docker compose leaves the top-level models out of its JSON, though the services refer to them
attributes/name_empty: a name that is empty counts as none, and we print the one that it gets; docker compose prints no name
stacks/gitlab: docker compose prints a ulimit of 0 as {}
hard/model1: docker compose leaves the top-level models out of its JSON, though the services refer to them
attributes/not_finite: docker compose refuses .inf and .nan, which it accepted in 2.40
hard/merge_build: docker compose drops repeated cache_from and entitlements entries, which have no effect
hard/merge_deploy: docker compose drops a repeated placement constraint, which has no effect
attributes/negative_zero: docker compose keeps the sign of -0, which it dropped in 2.40
