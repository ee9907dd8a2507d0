name: Feature request
description: Something is missing, or harder than it should be
labels: [enhancement]
body:
  - type: textarea
    id: need
    attributes:
      label: What do you want to do?
      description: Describe the task rather than the solution, and your current workaround.
    validations:
      required: true
  - type: textarea
    id: idea
    attributes:
      label: What would help?
      description: Optional. A few lines of the code that you would like to write help most.
