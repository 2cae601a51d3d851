"""OCI images: skopeo fetches them, and umoci unpacks them.

pulls      pull policies, `imagePullSecrets` and events
sources    adds images from registries, archives and local programs
store      the unpacked images that the nodes of a machine share, and their clean-up
tools      runs skopeo and umoci, and stops them if they stall or fill the disk
users      resolves a container's user and groups in its image
reference  parses image names (pure)
"""
