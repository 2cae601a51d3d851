"""Turns the value of `--feature-gates` into a release's overrides, refusing what upstream does."""

from collections.abc import Iterator, Mapping

from kvstore_kube.kube_api import release
from kvstore_kube.kube_api.release import Release, ReleaseError
from kvstore_kube.kube_api.tags.gates import field_gates


def _names(text: str) -> frozenset[str]:
    return frozenset(text.split())


_STAGES = {"AllAlpha": "Alpha", "AllBeta": "Beta"}
_UNLISTED = _names("""
    AtomicFIFO ClientsAllowCARotation ClientsAllowCBOR ClientsAllowTLSCacheGC ClientsPreferCBOR
    CustomCPUCFSQuotaPeriod InOrderInformers InOrderInformersBatchProcess InformerResourceVersion
    RuntimeClassInImageCriApi UnlockWhileProcessingFIFO WatchListClient
""")
"""Gates of client-go and the kubelet that kube-apiserver accepts, but upstream's list lacks."""
CONSULTED = _names("""
    AllowUnsafeMalformedObjectDeletion
    CSIServiceAccountTokenSecrets ClearingNominatedNodeNameAfterBinding ClusterTrustBundle
    ConstrainedImpersonation ContainerRestartRules ContainerStopSignals
    CrossNamespaceVolumeDataSource DRAConsumableCapacity DRAFractionalCapacityRange
    DRAListTypeAttributes DRAResourceClaimGranularStatusAuthorization DeclarativeValidationBeta
    DeclarativeValidationTakeover EnvFiles GitRepoVolumeDriver H2CContainerProbe HPAGeneration
    HPAScaleToZero ImageVolume InPlacePodLevelResourcesVerticalScaling
    InPlacePodVerticalScalingInitContainers InPlacePodVerticalScalingMemoryBackedVolumes
    JobManagedBy MatchLabelKeysInPodTopologySpread MatchLabelKeysInPodTopologySpreadSelectorMerge
    MaxUnavailableStatefulSet MutableCSINodeAllocatableCount MutablePVNodeAffinity
    MutablePodResourcesForSuspendedJobs MutableSchedulingDirectivesForSuspendedJobs
    MutatingAdmissionPolicy PodCertificateRequest PodLevelResources PodLevelResourcesFixDefaulting
    PodLevelResourcesFixKubeletQOSClass PodTopologyLabelsAdmission PreferSameTrafficDistribution
    RecoverVolumeExpansionFailure RelaxedServiceNameValidation RestartAllContainersOnContainerExits
    SELinuxMount SELinuxMountReadWriteOncePod StatefulSetRecreateStrategy StorageVersionMigrator
    StrictIPCIDRValidation TaintTolerationComparisonOperators
    TokenRequestServiceAccountUIDValidation UserNamespacesHostNetworkSupport
    UserNamespacesPodSecurityStandards VolumeAttributesClass VolumeLimitScaling
""")
"""The gates that change what this API server does, other than by dropping fields."""


def overrides(minor: int, wanted: Mapping[str, bool]) -> frozenset[tuple[str, bool]]:
    """Return the gates that differ from a release's defaults.

    Raises:
        ReleaseError: a gate is unknown, is locked, or depends on one that is off.
    """
    known, default = release.table("gates", minor), Release(minor)
    values = {
        gate: is_on
        for name, is_on in wanted.items()
        for gate, about in known.items()
        if _STAGES.get(name) == about.split()[0] and not default.is_locked(gate)
    }
    for gate, is_on in wanted.items():
        if gate in _STAGES or (gate in _UNLISTED and gate not in known):
            continue
        if gate not in known:
            raise ReleaseError(f"unrecognized feature gate: {gate} (in Kubernetes {default})")
        if default.is_locked(gate) and is_on != default.enabled(gate):
            raise ReleaseError(
                f"cannot set feature gate {gate} to {_word(is_on=is_on)}, feature is locked to"
                f" {_word(is_on=not is_on)}"
            )
        values[gate] = is_on
    changed = frozenset(
        setting for setting in values.items() if setting[1] != default.enabled(setting[0])
    )
    if changed and (problems := list(_unmet_dependencies(Release(minor, changed)))):
        raise ReleaseError("\n".join(problems))
    return changed


def is_known(gate: str, minor: int) -> bool:
    """Whether a release's kube-apiserver knows a name in `--feature-gates`."""
    return gate in _STAGES or gate in _UNLISTED or gate in release.table("gates", minor)


def _unmet_dependencies(chosen: Release) -> Iterator[str]:
    for gate, about in release.table("gates", chosen.minor).items():
        off = " ".join(other for other in about.split()[1:] if not chosen.enabled(other))
        if off and chosen.enabled(gate):
            yield f"{gate} is enabled, but depends on features that are disabled: [{off}]"


def _word(*, is_on: bool) -> str:
    return "true" if is_on else "false"


def warnings(chosen: Release) -> Iterator[str]:
    """Yield a warning about the overrides that do less here than in kube-apiserver."""
    changed = sorted(chosen.overrides)
    of_fields = " ".join(field_gates(chosen.minor).values()).split() if changed else []
    effective = CONSULTED.union(of_fields)
    if ignored := [
        f"{gate}={_word(is_on=is_on)}" for gate, is_on in changed if gate not in effective
    ]:
        yield f"these feature gates have NO EFFECT in kvstore: {','.join(ignored)}"
    if stored := [gate for gate, is_on in changed if is_on and gate in of_fields]:
        yield (
            "kvstore stores the fields of these feature gates, but its controllers and kubelet"
            f" do NOT IMPLEMENT them: {','.join(stored)}"
        )
